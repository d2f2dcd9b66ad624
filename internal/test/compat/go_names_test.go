package compat

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
)

const module = "github.com/paxbench/paxbench/"

// goNames returns a line such as "go engine.Open func(Config) (*Node, error)" for each exported name of the public packages.
func goNames(t *testing.T) (lines []string) {
	list := exec.Command("go", "list", "-export", "-f", "{{.ImportPath}} {{.Export}}", module+"wire/...", module+"batching/...",
		module+"engine/...", module+"bench/...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		path, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		if strings.Contains(path, "/internal/") {
			continue
		}
		open := func(string) (io.ReadCloser, error) { return os.Open(export) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				lines = append(lines, describe("go "+strings.TrimPrefix(path, module)+"."+name, pkg.Scope().Lookup(name))...)
			}
		}
	}
	return lines
}

// describe returns the line of an object, and the lines of a type's fields and methods.
func describe(name string, object types.Object) []string {
	switch o := object.(type) {
	case *types.Const:
		return []string{fmt.Sprintf("%s %s = %s", name, spell(o.Type()), o.Val().ExactString())}
	case *types.TypeName:
		return describeType(name, o.Type())
	}
	return []string{name + " " + spell(object.Type())}
}

func describeType(name string, typ types.Type) (lines []string) {
	receiver := types.Type(types.NewPointer(typ))
	switch u := typ.Underlying().(type) {
	case *types.Struct:
		lines = append(describeFields(name, u), name+" struct")
	case *types.Interface:
		receiver = typ
		lines = append(lines, fmt.Sprintf("%s interface of %d methods", name, u.NumMethods())) // one more breaks users' types
	default:
		lines = append(lines, name+" "+spell(u))
	}
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			lines = append(lines, name+"."+m.Obj().Name()+" "+spell(m.Obj().Type()))
		}
	}
	return lines
}

func describeFields(owner string, s *types.Struct) (lines []string) {
	for i := range s.NumFields() {
		field := s.Field(i)
		if embedded, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			lines = append(lines, describeFields(owner, embedded)...)
		}
		if !field.Exported() {
			continue
		}
		line := owner + "." + field.Name() + " " + spell(field.Type())
		if member := jsonName(reflect.StructTag(s.Tag(i))); member != "" {
			line += " json:" + member
		}
		lines = append(lines, line)
	}
	return lines
}

// spell leaves out what a program cannot depend on: the names of parameters, and the package behind an alias.
func spell(typ types.Type) string {
	if sig, ok := typ.(*types.Signature); ok {
		typ = types.NewSignatureType(nil, nil, nil, unnamed(sig.Params()), unnamed(sig.Results()), sig.Variadic())
	}
	return types.TypeString(typ, func(*types.Package) string { return "" })
}

func unnamed(list *types.Tuple) *types.Tuple {
	var params []*types.Var
	for v := range list.Variables() {
		params = append(params, types.NewParam(token.NoPos, nil, "", v.Type()))
	}
	return types.NewTuple(params...)
}
