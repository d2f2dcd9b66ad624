// Package mutate measures the tests with mistakes that no person chose. 'make mutants' draws random one-line changes
// (mutants), builds each through an overlay so that the tree is never edited, and reports the first test that fails.
// 'make clauses' instead drops each clause of each compound condition, a mistake that a random draw rarely includes.
// The same seed and sources give the same mutants. A survivor needs a new test, unless it cannot change any result.
package mutate

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	draw = flag.String("draw", "", "comma-separated directory=count: how many mutants to draw from each package; -1 for all")
	then = flag.String("then", "", "the packages to test after the mutant's own, in order")
	seed = flag.Uint64("seed", 1, "selects the mutants")
	only = flag.String("only", "", "test only the mutants whose description matches this regular expression")
	skip = flag.String("skip", "^$", "the tests to leave out, as for go test")
)

// mutant replaces src[from:to] with text.
type mutant struct {
	file, src string
	from, to  int
	text      string
	op        token.Token // the operator, && or ||, if the mutant drops one of its operands
	wraps     []wrap      // the switch for a mutant of conditions_test.go, whose text only describes it
}

func (m mutant) String() string {
	line := strings.Count(m.src[:m.from], "\n") + 1
	column := m.from - strings.LastIndex(m.src[:m.from], "\n")
	change := strings.Join(strings.Fields(m.src[m.from:m.to]+" => "+m.text), " ")
	return fmt.Sprintf("%s:%d:%d: %s", m.file, line, column, change)
}

var (
	swaps = map[string]string{"<": "<=", "<=": "<", ">": ">=", ">=": ">", "&&": "||", "||": "&&", "min": "max",
		"max": "min"}
	neutral = map[token.Token]string{token.LAND: "(true || %s)", token.LOR: "(false && (%s))"}
	// planted matches a condition that only a planted bug makes true.
	planted = regexp.MustCompile(`(?s)^([^|]*&&\s+)?plant\.Is\([^|]*$`)
	// message matches a call that only logs or builds text, or a block that starts with a panic.
	message = regexp.MustCompile(`^(fmt\.|errors\.New|(\{\s*)?panic\(|(\w+\.)*log\.(Debug|Info|Warn|Error|Log)\()`)
)

// mutants returns all mutants of a file, including those that do not compile.
func mutants(file, src string) (all []mutant) {
	f := must(parser.ParseFile(token.NewFileSet(), file, src, 0))
	text := func(n ast.Node) string { return src[n.Pos()-1 : n.End()-1] }
	add := func(at token.Pos, old, format string) {
		if !strings.Contains(old, "plant.") {
			from := int(at - 1)
			all = append(all, mutant{file, src, from, from + len(old), strings.Replace(format, "%s", old, 1), 0, nil})
		}
	}
	// drop makes an operand of op neutral, and keeps its variables in use. An operand that has the same operator is no
	// clause but a list of them, which the walk visits next.
	drop := func(op token.Token, e ast.Expr) {
		if b, ok := ast.Unparen(e).(*ast.BinaryExpr); ok && b.Op == op {
			return
		}
		n := len(all)
		if add(e.Pos(), text(e), neutral[op]); len(all) > n {
			all[n].op = op
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		var statements []ast.Stmt
		switch n := n.(type) {
		case *ast.FuncDecl:
			return n.Name.Name != "String" && n.Name.Name != "Error"
		case *ast.IfStmt:
			if planted.MatchString(text(n.Cond)) || message.MatchString(text(n.Body)) {
				return false
			}
			add(n.Cond.Pos(), text(n.Cond), "!(%s)")
		case *ast.CaseClause:
			for _, e := range n.List {
				if planted.MatchString(text(e)) {
					return false
				}
				add(e.Pos(), text(e), "!(%s)")
			}
			statements = n.Body
		case *ast.CommClause:
			statements = n.Body
		case *ast.BlockStmt:
			statements = n.List
		case *ast.CallExpr:
			if swap := swaps[text(n.Fun)]; swap != "" {
				add(n.Pos(), text(n.Fun), swap)
			}
			return !message.MatchString(text(n))
		case *ast.BinaryExpr:
			if planted.MatchString(text(n)) {
				return false
			}
			if swap := swaps[n.Op.String()]; swap != "" && !strings.Contains(text(n.Y), "plant.") {
				add(n.OpPos, n.Op.String(), swap)
			}
			if neutral[n.Op] != "" {
				drop(n.Op, n.X)
				drop(n.Op, n.Y)
			}
			if (n.Op == token.ADD || n.Op == token.SUB) && text(n.Y) == "1" {
				add(n.Y.Pos(), "1", "0")
				add(n.Y.Pos(), "1", "2")
			}
		}
		for _, s := range statements {
			switch s.(type) {
			case *ast.ExprStmt, *ast.AssignStmt, *ast.IncDecStmt:
				if !message.MatchString(text(s)) {
					add(s.Pos(), text(s), "if false { %s }") // keeps its variables in use
				}
			}
		}
		return true
	})
	return all
}

var failure = regexp.MustCompile(`(?m)^--- FAIL: (\w+)|running tests:\s+(\w+)|\w\.(Test\w+)[.(]`)

// killer returns the first test that fails twice with the overlay and passes without it, or "" if there is none.
func killer(overlay string, packages []string) string {
	for i, pkg := range packages {
		timeout := fmt.Sprintf("-timeout=%dm", 1+min(i, 3)) // the cheap packages come first, and many mutants hang
		test := func(args ...string) ([]byte, error) {
			args = append([]string{"test", "./" + pkg, "-count=1", "-vet=off", "-failfast", "-parallel=4", timeout}, args...)
			return exec.Command("go", args...).CombinedOutput()
		}
		for skip := *skip; ; {
			out, err := test(overlay, "-skip", skip)
			if err == nil {
				break
			}
			name := "Test.*" // a crash may not name its test
			if match := failure.FindSubmatch(out); match != nil {
				name = string(slices.Concat(match[1:]...))
			}
			run := "-run=^" + name + "$"
			if _, err := test(overlay, run); err != nil {
				if _, err := test(run); err == nil {
					return pkg + " " + name
				}
			}
			log.Printf("not confirmed: %s %s\n%s", pkg, name, out[max(0, len(out)-2000):])
			if skip += "|^" + name + "$"; name == "Test.*" {
				break
			}
		}
	}
	return ""
}

func TestMain(m *testing.M) {
	if flag.Parse(); *draw == "" && *clauses == "" {
		os.Exit(m.Run())
	}
	must(0, os.Chdir("../../.."))
	tmp := must(os.MkdirTemp("", "mutate"))
	defer os.RemoveAll(tmp)
	if *clauses != "" {
		dropClauses(tmp)
		return
	}
	for part := range strings.SplitSeq(*draw, ",") {
		var dir string
		var count int
		must(fmt.Sscan(strings.Replace(part, "=", " ", 1), &dir, &count))
		var all []mutant
		for _, name := range must(build.ImportDir(dir, 0)).GoFiles {
			file := filepath.Join(dir, name)
			all = append(all, mutants(file, string(must(os.ReadFile(file))))...)
		}
		for _, i := range rand.New(rand.NewPCG(*seed, 0)).Perm(len(all)) {
			mu, overlay := all[i], "-overlay="+tmp+"/overlay.json"
			replace := map[string]map[string]string{"Replace": {mu.file: tmp + "/mutant.go"}}
			must(0, os.WriteFile(tmp+"/overlay.json", must(json.Marshal(replace)), 0o600))
			must(0, os.WriteFile(tmp+"/mutant.go", []byte(mu.src[:mu.from]+mu.text+mu.src[mu.to:]), 0o600))
			if count < 0 && !must(regexp.MatchString(*only, mu.String())) {
				continue // nothing is counted, so it does not matter whether this one compiles
			}
			if count == 0 || exec.Command("go", "build", overlay, "./"+dir).Run() != nil {
				continue
			}
			if count--; !must(regexp.MatchString(*only, mu.String())) {
				continue
			}
			if by := killer(overlay, append([]string{dir + "/..."}, strings.Fields(*then)...)); by != "" {
				fmt.Printf("killed\t%v\t%s\n", mu, by)
			} else {
				fmt.Printf("SURVIVED\t%v\n", mu)
			}
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// TestMutants checks each operator, and that planted bugs and messages are left alone: their mutants would all survive.
func TestMutants(t *testing.T) {
	const src = `package p; func f() {
		if a < b || c { x = min(a, b+1) }
		if a > b && plant.Is(plant.Bug) { x++ }
		l.log.Info("text", a+1) }`
	const want = "[:2:6: a < b || c => !(a < b || c) :2:12: || => && " +
		":2:6: a < b => (false && (a < b)) :2:15: c => (false && (c)) :2:8: < => <= " +
		":2:19: x = min(a, b+1) => if false { x = min(a, b+1) } :2:23: min => max :2:32: 1 => 0 :2:32: 1 => 2]"
	if got := fmt.Sprint(mutants("", src)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestClauses checks that each clause is dropped exactly once, however the condition is nested and wherever it stands,
// and that the clauses beside a planted bug are dropped too.
func TestClauses(t *testing.T) {
	for condition, want := range map[string]string{
		"a && b && c":                   "a && b && (true || c); (true || a) && b && c; a && (true || b) && c",
		"a || (b || c)":                 "(false && (a)) || (b || c); a || ((false && (b)) || c); a || (b || (false && (c)))",
		"a || b && c":                   "(false && (a)) || b && c; a || (false && (b && c)); a || (true || b) && c; a || b && (true || c)",
		"a && !plant.Is(plant.Bug)":     "(true || a) && !plant.Is(plant.Bug)",
		"a || b && plant.Is(plant.Bug)": "(false && (a)) || b && plant.Is(plant.Bug)",
		"a < b":                         "",
	} {
		const prefix = "package p; var x = "
		var got []string
		for _, m := range mutants("", prefix+condition) {
			if m.op != 0 {
				got = append(got, m.src[len(prefix):m.from]+m.text+m.src[m.to:])
			}
		}
		if got := strings.Join(got, "; "); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", condition, got, want)
		}
	}
}
