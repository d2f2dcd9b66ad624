package mutate

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"go/build"
	"go/token"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// This file runs 'make clauses'. There are thousands of clauses, so it builds each test binary only once, with a switch
// in every clause. A first run of each test shows which switches it reaches, and only those tests run for a mutant.

var (
	clauses = flag.String("clauses", "", "the packages in which to drop each clause of each compound condition")
	budget  = flag.Duration("budget", 2*time.Second, "how long the tests of one clause may take; the quickest run first")
	workers = flag.Int("workers", 2, "how many tests run at a time")
)

// switchSource is added to each package. The program calls dropped only if dropping the clause changes its value.
const switchSource = `package %s
import ("os"; "strconv"; "sync/atomic")
var clauseOn, _ = strconv.Atoi(os.Getenv("CLAUSE"))
var clauseLog, _ = os.OpenFile(os.Getenv("CLAUSE_LOG"), os.O_WRONLY|os.O_APPEND, 0)
var clauseSeen [1 << 14]atomic.Bool
func clauseDropped(n int) bool {
	if clauseLog != nil && !clauseSeen[n].Load() && !clauseSeen[n].Swap(true) {
		clauseLog.WriteString(strconv.Itoa(n) + "\n")
	}
	return n == clauseOn
}`

// withSwitches returns src with a switch in each of the clauses, which are numbered from first.
func withSwitches(src string, clauses []mutant, first int) string {
	before, after := map[int]string{}, map[int]string{}
	for i, m := range clauses { // an outer clause comes before the clauses in it
		form := map[token.Token]string{token.LAND: ") || clauseDropped(%d))", token.LOR: ") && !clauseDropped(%d))"}[m.op]
		before[m.from] += "(("
		after[m.to] = fmt.Sprintf(form, first+i) + after[m.to]
	}
	var out strings.Builder
	for i := range len(src) + 1 {
		out.WriteString(after[i] + before[i] + src[i:min(i+1, len(src))])
	}
	return out.String()
}

func clausesOf(file, src string) []mutant {
	return slices.DeleteFunc(mutants(file, src), func(m mutant) bool { return m.op == 0 })
}

// instrument writes the overlay file, and returns the clauses. Clause n is at index n-1.
func instrument(tmp string) (all []mutant) {
	replace := map[string]string{}
	write := func(file, src string) {
		replace[file] = fmt.Sprintf("%s/%d.go", tmp, len(replace))
		must(0, os.WriteFile(replace[file], []byte(src), 0o600))
	}
	for _, dir := range strings.Fields(*clauses) {
		pkg := must(build.ImportDir(dir, 0))
		write(filepath.Join(dir, "clause_switch.go"), fmt.Sprintf(switchSource, pkg.Name))
		for _, name := range pkg.GoFiles {
			file := filepath.Join(dir, name)
			src := string(must(os.ReadFile(file)))
			found := clausesOf(file, src)
			write(file, withSwitches(src, found, len(all)+1))
			all = append(all, found...)
		}
	}
	must(0, os.WriteFile(tmp+"/overlay.json", must(json.Marshal(map[string]any{"Replace": replace})), 0o600))
	return all
}

// test is a test function, with the result of its run without a mutant.
type test struct {
	dir, binary, name string
	took              time.Duration
	reaches           []string // the numbers of the clauses
}

func (t *test) passes(limit time.Duration, env string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, t.binary, "-test.failfast", "-test.run=^"+t.name+"$")
	cmd.Dir, cmd.Env = t.dir, append(os.Environ(), env)
	return cmd.Run() == nil
}

// survey builds the test binaries, and returns the tests that pass within the budget, the quickest first.
func survey(tmp string) (all []*test) {
	var g errgroup.Group
	g.SetLimit(*workers)
	for i, dir := range strings.Fields(*clauses + " " + *then) {
		binary := fmt.Sprintf("%s/%d.test", tmp, i)
		cmd := exec.Command("go", "test", "-c", "-vet=off", "-overlay="+tmp+"/overlay.json", "-o", binary, "./"+dir)
		cmd.Stderr = os.Stderr
		must(0, cmd.Run())
		if _, err := os.Stat(binary); err != nil {
			continue // the package has no tests
		}
		for _, name := range strings.Fields(string(must(exec.Command(binary, "-test.list=^(Test|Fuzz)").Output()))) {
			if must(regexp.MatchString(*skip, name)) {
				continue
			}
			t := &test{dir: dir, binary: binary, name: name}
			all = append(all, t)
			g.Go(func() error {
				file, start := binary+name, time.Now()
				must(0, os.WriteFile(file, nil, 0o600))
				if t.passes(*budget, "CLAUSE_LOG="+file) {
					t.took, t.reaches = time.Since(start), strings.Fields(string(must(os.ReadFile(file))))
				} else {
					log.Printf("left out, because it is too slow or fails: %s %s", dir, name)
				}
				return nil
			})
		}
	}
	must(0, g.Wait())
	slices.SortFunc(all, func(a, b *test) int { return cmp.Compare(a.took, b.took) })
	return all
}

var functionName = regexp.MustCompile(`(?s)^.*\nfunc (?:\([^)]*\) )?(\w+).*`)

// function returns the name of the function that contains the mutant.
func (m mutant) function() string { return functionName.ReplaceAllString(m.src[:m.from], "$1") }

// reasons returns the entries of survivors.txt by file and function.
func reasons(file string) map[[2]string]string {
	all := map[[2]string]string{}
	for line := range strings.Lines(string(must(os.ReadFile(file)))) {
		if f := strings.Split(strings.TrimSpace(line), "\t"); len(f) == 3 {
			all[[2]string{f[0], f[1]}] = f[2]
		}
	}
	return all
}

func dropClauses(tmp string) {
	all, tests, why := instrument(tmp), survey(tmp), reasons("internal/mutate/testdata/survivors.txt")
	selected := regexp.MustCompile(*only)
	var g errgroup.Group
	g.SetLimit(*workers)
	for i, m := range all {
		if !selected.MatchString(m.String()) {
			continue
		}
		g.Go(func() error {
			n, left := strconv.Itoa(i+1), *budget
			for _, t := range tests {
				if !slices.Contains(t.reaches, n) {
					continue
				}
				if left -= t.took; left < 0 {
					break
				}
				// A test must fail twice, because a busy machine can make it miss the limit once.
				limit := 2*time.Second + 4*t.took
				if t.passes(limit, "CLAUSE="+n) {
					continue
				}
				if !t.passes(limit, "CLAUSE="+n) {
					fmt.Printf("killed\t%v\t%s %s\n", m, t.dir, t.name)
					return nil
				}
			}
			fmt.Printf("SURVIVED\t%v\t%s\t%s\n", m, m.function(),
				cmp.Or(why[[2]string{m.file, m.function()}], why[[2]string{m.file, "*"}], "NO REASON"))
			return nil
		})
	}
	must(0, g.Wait())
}

// TestSwitches checks that nested clauses get their own switches, each of which makes its clause neutral.
func TestSwitches(t *testing.T) {
	const prefix = "package p; var x = "
	src := prefix + "a || b && c"
	want := prefix + "((a) && !clauseDropped(1)) || ((((b) || clauseDropped(3)) && ((c) || clauseDropped(4))) && !clauseDropped(2))"
	if got := withSwitches(src, clausesOf("", src), 1); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestSurvivorsExist checks that each reason names a function that still exists.
func TestSurvivorsExist(t *testing.T) {
	for at := range reasons("testdata/survivors.txt") {
		src, err := os.ReadFile(filepath.Join("../..", at[0]))
		if err != nil || at[1] != "*" && !regexp.MustCompile(`\nfunc (\([^)]*\) )?`+at[1]+`\b`).Match(src) {
			t.Errorf("survivors.txt names %s in %s, which no longer exists", at[1], at[0])
		}
	}
}
