package mutate

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file adds the mutants of 'make recovery-mutants' to the dropped clauses: a simple condition is always true or always
// false, a bound is off by one, and a loop skips its first round or stops after it.

var conditions = flag.String("conditions", "", "mutate only the files that match, but also their conditions, bounds and loops")

// wrap puts text around src[from:to]. #N in it stands for the number of the switch.
type wrap struct {
	from, to      int
	before, after string
}

const (
	alwaysTrue  = ") || clauseDropped(#N))"
	alwaysFalse = ") && !clauseDropped(#N))"
)

// switches returns the text that lets a test binary turn the mutant on.
func (m mutant) switches() []wrap {
	switch m.op {
	case token.LAND:
		return []wrap{{m.from, m.to, "((", alwaysTrue}}
	case token.LOR:
		return []wrap{{m.from, m.to, "((", alwaysFalse}}
	}
	return m.wraps
}

// label tells apart the mutants of one piece of source.
func (m mutant) label() string {
	if m.op != 0 {
		return ""
	}
	return " => " + m.text
}

var errorCheck = regexp.MustCompile(`^\w*[eE]rr != nil$`)

// conditionsOf returns the mutants of a file's clauses, conditions, bounds and loops, outer ones first.
func conditionsOf(file, src string) []mutant {
	all := clausesOf(file, src)
	text := func(n ast.Node) string { return src[n.Pos()-1 : n.End()-1] }
	add := func(e ast.Expr, name, after string) {
		from, to := int(e.Pos()-1), int(e.End()-1)
		all = append(all, mutant{file, src, from, to, name, 0, []wrap{{from, to, "((", after}}})
	}
	condition := func(e ast.Expr) {
		if b, ok := e.(*ast.BinaryExpr); ok && neutral[b.Op] != "" {
			return // its clauses are dropped one by one
		}
		if !errorCheck.MatchString(text(e)) && !strings.Contains(text(e), "plant.") {
			add(e, "true", alwaysTrue)
			add(e, "false", alwaysFalse)
		}
	}
	loop := func(s ast.Stmt, body *ast.BlockStmt) {
		from, inside := int(s.Pos()-1), int(body.Pos())
		for _, m := range [][3]string{{"skip first", "==", "continue"}, {"only first", ">", "break"}} {
			check := fmt.Sprintf("if round#N++; round#N %s 1 && clauseDropped(#N) { %s };", m[1], m[2])
			all = append(all, mutant{file, src, from, inside - 1, m[0], 0,
				[]wrap{{from, from, "round#N := 0; ", ""}, {inside, inside, check, ""}}})
		}
	}
	ast.Inspect(must(parser.ParseFile(token.NewFileSet(), file, src, 0)), func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IfStmt:
			if message.MatchString(text(n.Body)) {
				return false
			}
			condition(n.Cond)
		case *ast.SwitchStmt:
			for _, c := range n.Body.List {
				for _, e := range c.(*ast.CaseClause).List {
					if n.Tag == nil {
						condition(e)
					}
				}
			}
		case *ast.RangeStmt:
			loop(n, n.Body)
		case *ast.ForStmt:
			if n.Cond != nil {
				loop(n, n.Body)
			}
		case *ast.BinaryExpr:
			atBound := fmt.Sprintf("(%s == %s && clauseDropped(#N)))", text(n.X), text(n.Y))
			switch n.Op {
			case token.LSS, token.GTR:
				add(n, swaps[n.Op.String()], ") || "+atBound)
			case token.LEQ, token.GEQ:
				add(n, swaps[n.Op.String()], ") && !"+atBound)
			}
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b mutant) int { return cmp.Or(a.from-b.from, b.to-a.to) })
	return all
}

// TestConditions checks the switch of each kind of mutant.
func TestConditions(t *testing.T) {
	const prefix = "package p; func f() { "
	src := prefix + "for range x { if a < b {} } }"
	want := prefix + "round1 := 0; round2 := 0; for range x {" +
		"if round1++; round1 == 1 && clauseDropped(1) { continue };if round2++; round2 > 1 && clauseDropped(2) { break };" +
		" if ((((((a < b) || (a == b && clauseDropped(5)))) && !clauseDropped(4))) || clauseDropped(3)) {} } }"
	if got := withSwitches(src, conditionsOf("", src), 1); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
