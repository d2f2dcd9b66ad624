//go:build compat

package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// checkAdditions fails unless added.txt lists exactly the promises that the working tree has added to the last release.
func checkAdditions(t *testing.T, last, now *surface) {
	listed := readList(t, "added.txt")
	added := without(now.promises(), last.promises())
	if unlisted := without(added, listed); len(unlisted) > 0 {
		t.Errorf("these are new, and would have to work for ever. Move them under internal/, or list them in added.txt "+
			"with the reason why users need them:\n%s", strings.Join(unlisted, "\n"))
	}
	if stale := without(listed, added); len(stale) > 0 {
		t.Errorf("added.txt lists names that are released or gone; remove them:\n%s", strings.Join(stale, "\n"))
	}
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(some, name) })
}

// promises returns the exported names, commands, flags and shorthands.
func (s *surface) promises() []string {
	all := slices.Clone(s.exported)
	for _, name := range s.names {
		switch kind, _, _ := strings.Cut(name, " "); kind {
		case "command", "flag", "shorthand":
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// addExported adds the exported names of a public package.
func (s *surface) addExported(path string, pkg *types.Package) {
	if pkg.Name() == "main" {
		return
	}
	for _, name := range pkg.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		owner := path + "." + name
		s.exported = append(s.exported, "api "+owner)
		object := pkg.Scope().Lookup(name)
		typ := object.Type()
		if _, ok := object.(*types.TypeName); ok {
			typ = typ.Underlying()
			for m := range types.NewMethodSet(types.NewPointer(object.Type())).Methods() {
				s.addMember(owner, m.Obj(), nil)
			}
		}
		s.addLiteral(owner, typ, nil)
	}
}

// addMember adds a field or method if it is exported, and the members of the anonymous types that it uses.
func (s *surface) addMember(owner string, member types.Object, outer []types.Type) {
	if member.Exported() {
		name := owner + "." + member.Name()
		s.exported = append(s.exported, "api "+name)
		s.addLiteral(name, member.Type(), outer)
	}
}

// addLiteral adds the members of the structs and interfaces that typ spells out. It follows a named type only if that
// is embedded and unexported. outer holds the enclosing types, because a struct can embed a pointer to itself.
func (s *surface) addLiteral(owner string, typ types.Type, outer []types.Type) {
	if slices.Contains(outer, typ) {
		return
	}
	outer = append(outer, typ)
	switch t := typ.(type) {
	case *types.Struct:
		for f := range t.Fields() {
			s.addMember(owner, f, outer)
			if f.Embedded() && !f.Exported() {
				embedded := f.Type().Underlying()
				if p, ok := embedded.(*types.Pointer); ok {
					embedded = p.Elem().Underlying()
				}
				s.addLiteral(owner, embedded, outer)
			}
		}
	case *types.Interface:
		for m := range t.Methods() {
			s.addMember(owner, m, outer)
		}
	case *types.Signature:
		s.addLiteral(owner, t.Params(), outer)
		s.addLiteral(owner, t.Results(), outer)
	case *types.Tuple:
		for v := range t.Variables() {
			s.addLiteral(owner, v.Type(), outer)
		}
	case *types.Map:
		s.addLiteral(owner, t.Key(), outer)
		s.addLiteral(owner, t.Elem(), outer)
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		s.addLiteral(owner, t.Elem(), outer)
	}
}

// TestPromises checks that a name counts as a promise even behind an alias, an embedded struct or an anonymous struct.
// The package comment lists the names that are not seen.
func TestPromises(t *testing.T) {
	const source = `package p
		const C = 1
		var V, v int
		func F() {}
		type I interface{ M() }
		type A = hidden
		type hidden struct{ Field, field int }
		func (*hidden) Method() {}
		type W struct{ *base; Rows []struct{ Cell, cell int } }
		type base struct{ *base; Promoted int }
		var X map[int]struct{ Value int }
		func Y() *struct{ Result int } { return nil }`
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := new(types.Config).Check("p", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &surface{names: []string{"flag x --y", "shorthand x --y -y", "type x --y int"}}
	s.addExported("p", pkg)
	const want = "api p.A, api p.A.Field, api p.A.Method, api p.C, api p.F, api p.I, api p.I.M, api p.V, " +
		"api p.W, api p.W.Promoted, api p.W.Rows, api p.W.Rows.Cell, api p.X, api p.X.Value, api p.Y, api p.Y.Result, " +
		"flag x --y, shorthand x --y -y"
	if got := strings.Join(s.promises(), ", "); got != want {
		t.Errorf("got %s", got)
	}
}
