package mutate

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"go/build"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// This file runs 'make clauses' and 'make survivors'. There are thousands of clauses, so it builds each test binary only
// once, with a switch in every clause. A first run of each test shows which switches it reaches, and only those tests run
// for a mutant.

var (
	clauses   = flag.String("clauses", "", "the packages in which to drop each clause of each compound condition")
	budget    = flag.Duration("budget", 2*time.Second, "how long the tests of one clause may take; the quickest run first")
	workers   = flag.Int("workers", 2, "how many tests run at a time")
	schedules = flag.Int("schedules", 0, "how many of the simulator's schedules to try on the clauses that survive the tests")
	limit     = flag.Duration("limit", 0, "start no further clause after this long, and take them in random order; 0 for no limit")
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
		for _, w := range m.switches() {
			number := strings.NewReplacer("#N", strconv.Itoa(first+i))
			before[w.from] += number.Replace(w.before)
			after[w.to] = number.Replace(w.after) + after[w.to]
		}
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
	for dir := range strings.FieldsSeq(*clauses) {
		pkg := must(build.ImportDir(dir, 0))
		write(filepath.Join(dir, "clause_switch.go"), fmt.Sprintf(switchSource, pkg.Name))
		for _, name := range pkg.GoFiles {
			file := filepath.Join(dir, name)
			src := string(must(os.ReadFile(file)))
			found := clausesOf(file, src)
			if *conditions != "" {
				if !must(regexp.MatchString(*conditions, file)) {
					continue
				}
				found = conditionsOf(file, src)
			}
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
	args              []string
	took              time.Duration
	reaches           []string // the numbers of the clauses
}

func (t *test) passes(limit time.Duration, env string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, t.binary, "-test.failfast", "-test.run=^"+t.name+"$")
	cmd.Args = append(cmd.Args, t.args...)
	cmd.Dir, cmd.Env = t.dir, append(os.Environ(), env)
	return cmd.Run() == nil
}

func (t *test) String() string { return strings.Join(append([]string{t.dir, t.name}, t.args...), " ") }

// compile builds the test binary of a package with the switches. The file does not exist if the package has no tests.
func compile(tmp, dir string) string {
	binary := filepath.Join(tmp, strings.ReplaceAll(dir, "/", "_")+".test")
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-overlay="+tmp+"/overlay.json", "-o", binary, "./"+dir)
	cmd.Stderr = os.Stderr
	must(0, cmd.Run())
	return binary
}

func packageTests(tmp string) (all []*test) {
	for dir := range strings.FieldsSeq(*clauses + " " + *then) {
		binary := compile(tmp, dir)
		if _, err := os.Stat(binary); err != nil {
			continue
		}
		for name := range strings.FieldsSeq(string(must(exec.Command(binary, "-test.list=^(Test|Fuzz)").Output()))) {
			if !must(regexp.MatchString(*skip, name)) {
				all = append(all, &test{dir: dir, binary: binary, name: name})
			}
		}
	}
	return all
}

// simulations returns one test for each schedule.
func simulations(tmp string) (all []*test) {
	if *schedules == 0 {
		return nil
	}
	const dir = "engine/sim"
	binary := compile(tmp, dir)
	for i := range uint64(*schedules) {
		all = append(all, &test{dir: dir, binary: binary, name: "TestSchedules",
			args: []string{"-sim.seeds=1", fmt.Sprint("-sim.first=", *seed+i)}})
	}
	return all
}

// survey notes which clauses each test reaches if it passes within the budget. It returns the tests, the quickest first.
func survey(all []*test) []*test {
	var g errgroup.Group
	g.SetLimit(*workers)
	for i, t := range all {
		g.Go(func() error {
			file, start := fmt.Sprint(t.binary, i), time.Now()
			must(0, os.WriteFile(file, nil, 0o600))
			if t.passes(*budget, "CLAUSE_LOG="+file) {
				t.took, t.reaches = time.Since(start), strings.Fields(string(must(os.ReadFile(file))))
			} else {
				log.Printf("left out, because it is too slow or fails: %v", t)
			}
			return nil
		})
	}
	must(0, g.Wait())
	slices.SortFunc(all, func(a, b *test) int { return cmp.Compare(a.took, b.took) })
	return all
}

var functionName = regexp.MustCompile(`(?s)^.*\nfunc (?:\([^)]*\) )?(\w+).*`)

// function returns the name of the function that contains the mutant.
func (m mutant) function() string { return functionName.ReplaceAllString(m.src[:m.from], "$1") }

// key returns the first three fields of the clause's line in survivors.txt.
func (m mutant) key() [3]string {
	return [3]string{m.file, m.function(), strings.Join(strings.Fields(m.src[m.from:m.to]+m.label()), " ")}
}

// proofs returns the entries of survivors.txt by mutant.key.
func proofs(file string) map[[3]string]string {
	all := map[[3]string]string{}
	for line := range strings.Lines(string(must(os.ReadFile(file)))) {
		if f := strings.Split(strings.TrimSpace(line), "\t"); len(f) == 4 {
			all[[3]string(f)] = f[3]
		} else if !strings.HasPrefix(line, "#") {
			log.Fatalf("%s: need a file, a function, a clause and a proof: %s", file, line)
		}
	}
	return all
}

// firstFailure drops clause n, and runs the tests that reach it until one fails or the budget is spent. It returns the
// failed test or nil, and how many tests have run.
func firstFailure(tests []*test, n int) (failed *test, ran int) {
	env, left := fmt.Sprint("CLAUSE=", n), *budget
	for _, t := range tests {
		if !slices.Contains(t.reaches, strconv.Itoa(n)) {
			continue
		}
		if left -= t.took; left < 0 {
			break
		}
		ran++
		// A test must fail twice, because a busy machine can make it miss the limit once.
		limit := 2*time.Second + 4*t.took
		if t.passes(limit, env) {
			continue
		}
		if !t.passes(limit, env) {
			return t, ran
		}
	}
	return nil, ran
}

// judge returns what becomes of clause n, and the evidence. proof is its entry in survivors.txt, or "".
func judge(n int, tests, simulated []*test, proof string) (verdict, evidence string) {
	if failed, _ := firstFailure(tests, n); failed != nil {
		return "killed", failed.String()
	}
	switch failed, ran := firstFailure(simulated, n); {
	case failed != nil:
		return "killed by the simulator", failed.String()
	case proof != "":
		return "redundant", proof
	case ran > 0:
		return "UNTESTED, though simulated", fmt.Sprint(ran, " schedules pass without it")
	}
	return "UNTESTED", ""
}

func dropClauses(tmp string) {
	start := time.Now()
	all, proven := instrument(tmp), proofs("internal/test/mutate/testdata/survivors.txt")
	tests, simulated := survey(packageTests(tmp)), survey(simulations(tmp))
	order := rand.New(rand.NewPCG(*seed, 0)).Perm(len(all))
	if *limit == 0 {
		slices.Sort(order)
	}
	selected := regexp.MustCompile(*only)
	var mu sync.Mutex
	counts := map[string]int{}
	var g errgroup.Group
	g.SetLimit(*workers)
	for _, i := range order {
		m := all[i]
		if !selected.MatchString(m.String()) {
			continue
		}
		g.Go(func() error {
			verdict := "not tried"
			if *limit == 0 || time.Since(start) < *limit {
				var evidence string
				verdict, evidence = judge(i+1, tests, simulated, proven[m.key()])
				fmt.Printf("%s\t%v\t%s\n", verdict, m, evidence)
			}
			mu.Lock()
			defer mu.Unlock()
			counts[verdict]++
			return nil
		})
	}
	must(0, g.Wait())
	for _, verdict := range slices.Sorted(maps.Keys(counts)) {
		fmt.Printf("%6d %s\n", counts[verdict], verdict)
	}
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

// TestSurvivorsExist checks that each proof is about exactly one clause, so that it excuses no other.
func TestSurvivorsExist(t *testing.T) {
	for key := range proofs("testdata/survivors.txt") {
		all := conditionsOf(key[0], string(must(os.ReadFile(filepath.Join("../../..", key[0])))))
		if n := len(slices.DeleteFunc(all, func(m mutant) bool { return m.key() != key })); n != 1 {
			t.Errorf("survivors.txt: %d clauses match %q", n, key)
		}
	}
}
