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

// promises returns the exported names, commands and flags.
func (s *surface) promises() []string {
	all := slices.Clone(s.exported)
	for _, name := range s.names {
		if strings.HasPrefix(name, "flag ") || strings.HasPrefix(name, "command ") {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// addExported adds the exported names of a public package, after addTypes.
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
		for _, member := range s.members[owner] {
			if name, _, _ := strings.Cut(member, " "); token.IsExported(name) {
				s.exported = append(s.exported, "api "+owner+"."+name)
			}
		}
	}
}

// TestPromises checks that no kind of exported name can be added unnoticed, not even through an alias.
func TestPromises(t *testing.T) {
	const source = `package p
		const C = 1
		var V, v int
		func F() {}
		type I interface{ M() }
		type A = hidden
		type hidden struct{ Field, field int }
		func (*hidden) Method() {}`
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := new(types.Config).Check("p", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &surface{aliases: map[string]string{}, members: map[string][]string{}, names: []string{"flag x --y", "type x --y int"}}
	s.addTypes("p", pkg)
	s.addExported("p", pkg)
	const want = "api p.A, api p.A.Field, api p.A.Method, api p.C, api p.F, api p.I, api p.I.M, api p.V, flag x --y"
	if got := strings.Join(s.promises(), ", "); got != want {
		t.Errorf("got %s", got)
	}
}
