package compare

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// TestMovesInNoise checks that noise rarely looks like a move, even with an outlier, and that a real move is found at
// the right commit.
func TestMovesInNoise(t *testing.T) {
	t.Parallel()
	const tries, noise = 500, 0.04
	rng := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{6, 12, 30, 100} {
		alarms, found := 0, 0
		for try := range tries {
			v := make([]float64, n)
			for i := range v {
				v[i] = noise * rng.NormFloat64()
			}
			moved := append([]float64(nil), v...)
			for i := n / 2; i < n; i++ {
				moved[i] += 5 * noise
			}
			if s := stretches(moved, noiseOf(moved), 0.03); len(s) == 2 && s[1].first >= n/2-1 && s[1].first <= n/2+1 {
				found++
			}
			v[rng.IntN(n)] += float64(try%2) * 10 * noise
			if len(stretches(v, noiseOf(v), 0.03)) > 1 {
				alarms++
			}
		}
		t.Logf("%d commits: %d false alarms, %d moves found, in %d tries", n, alarms, found, tries)
		if alarms > tries*3/100 || n >= 30 && found < tries*95/100 {
			t.Errorf("%d commits: too many false alarms, or too few moves found", n)
		}
	}
}

// history returns one run for each throughput. The commits are named c0, c1 and so on.
func history(rates ...float64) (runs []TrendRun) {
	for i, rate := range rates {
		r := &result.Result{}
		r.Env.Commit, r.Throughput.OpsPerSec = fmt.Sprint("c", i), rate
		runs = append(runs, TrendRun{fmt.Sprint("file", i), r})
	}
	return runs
}

// TestTrendReport checks that the report claims only what the records show, and hides no failed run.
func TestTrendReport(t *testing.T) {
	t.Parallel()
	changed := func(change func(*result.Result)) []TrendRun {
		runs := history(100, 101, 100, 101, 100, 101, 50)
		change(runs[6].Result)
		return runs
	}
	invalid := func(code reason.Code) []TrendRun {
		return changed(func(r *result.Result) { r.Validity.Add(code.New("any words")) })
	}
	for want, runs := range map[string][]TrendRun{
		"WORSE     throughput: -19.9% at c4":  history(100, 101, 100, 101, 80, 81, 80, 81),
		"BETTER    throughput: +24.8% at c4":  history(80, 81, 80, 81, 100, 101, 100, 101),
		"trend: no move is shown":             history(100, 100, 100, 100, 102, 102, 102, 102), // below the threshold
		"trend: too few commits":              history(100, 100, 50, 50),
		"at the last commit, c6":              changed(func(*result.Result) {}),
		"-50.2% at the last commit":           invalid(reason.GeneratorLate),
		"window 8":                            changed(func(r *result.Result) { r.Config.Window = 8 }),
		"--force joins them":                  changed(func(r *result.Result) { r.Env.Cores = 64 }),
		"c6 violated safety":                  changed(func(r *result.Result) { r.Safety.Verdict = result.Violated }),
		"c6 failed the load":                  invalid(reason.NotCaughtUp),
		"runs left out: 1; the last is file6": changed(func(r *result.Result) { r.Partial = true }),
	} {
		var b strings.Builder
		if err := TrendOf(nil, runs, 0.03, false).Page().Text(&b); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("no %q (error: %v) in\n%s", want, err, &b)
		}
	}
	if _, err := TrendOf(nil, changed(func(r *result.Result) { r.Partial = true }), 0.03, false).ActionEntries(true); err == nil {
		t.Error("an older commit's figures are exported under the last commit's name")
	}
}

// TestTrendOfOwnProgram checks that the records of a user's program are told apart by its commits, although one build
// of paxbench made them all. A program without a commit, and an old record, fall back on the file's name.
func TestTrendOfOwnProgram(t *testing.T) {
	runs := history(100, 100, 100, 100, 100)
	for i, p := range []*result.Program{{Commit: "aaaaaaa1"}, {Commit: "aaaaaaa1"}, {Commit: "b", Modified: true},
		{}, nil} {
		runs[i].Env.Commit, runs[i].Program, runs[i].Config.Extra = "pinned", p, map[string]string{"program": "bank"}
	}
	if got := TrendOf(nil, runs, 0.03, false).Commits; !slices.Equal(got, []string{"aaaaaaa", "b+", "file3", "file4"}) {
		t.Errorf("the commits are %q", got)
	}
}

// TestSeriesNames checks that each series has its own name, whichever other records are read with it. Otherwise a tool
// that keeps a history by name would mix two series, or lose one.
func TestSeriesNames(t *testing.T) {
	changes := []func(*result.Result){
		func(*result.Result) {},
		func(r *result.Result) { r.Config.Window = 8 },
		func(r *result.Result) { r.Config.Nodes = 5 },
		func(r *result.Result) { r.Config.Rate = 100 },
		func(r *result.Result) { r.Config.Duration++ },
		func(r *result.Result) { r.Config.HistoryKeys = 0 },
		func(r *result.Result) { r.Config.Faults = []string{"kill:leader@1s+1s"} },
		func(r *result.Result) { r.Config.Extra["store"] = "disk" },
		func(r *result.Result) { r.Env.Kernel = "newer" },
		func(r *result.Result) { r.Env.MemoryBytes = 8 << 30 },
	}
	runs := history(slices.Repeat([]float64{100}, len(changes))...)
	for i, change := range changes {
		runs[i].Config = bench.DefaultConfig().Recorded()
		change(runs[i].Result)
	}
	names := map[string]bool{}
	for i, s := range TrendOf(nil, runs, 0.03, false).Series {
		names[s.Name] = true
		later := *runs[i].Result
		later.Env.Commit, later.Env.Go, later.Seed = "later", "go2", 9
		if alone := TrendOf(nil, []TrendRun{{"later", &later}}, 0.03, false).Series[0].Name; alone != s.Name {
			t.Errorf("alone, the series %q is called %q", s.Name, alone)
		}
	}
	if len(names) != len(changes) {
		t.Errorf("%d series have the names %v", len(changes), names)
	}
}

// TestTrendJoinsCores checks that --force joins machines with different numbers of cores under one name, although the
// default of --procs follows the cores. A --procs that was given still makes its own series.
func TestTrendJoinsCores(t *testing.T) {
	runs := history(100, 100, 100)
	for i, cores := range []int{2, 4, 4} {
		runs[i].Config.Cluster, runs[i].Config.Procs = bench.Process, []int{2, 4, 1}[i]
		runs[i].Env.Cores, runs[i].Env.GOMAXPROCS = cores, cores
	}
	all, later := TrendOf(nil, runs, 0.03, true).Series, TrendOf(nil, runs[1:], 0.03, true).Series
	if len(all) != 2 || len(all[0].Tracks[0].Points) != 2 || all[0].Name != later[0].Name || all[0].Name == all[1].Name {
		t.Errorf("%+v\nand without the first run\n%+v", all, later)
	}
}

// TestOneMeaningOfComparable checks that benchstat puts two runs into one table exactly if compare accepts them as
// coming from one kind of machine. Two CI jobs differ in their host names, and perhaps in their verdicts.
func TestOneMeaningOfComparable(t *testing.T) {
	keys := func(r *result.Result) []string {
		var b strings.Builder
		if err := r.GoBench(&b); err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(`(?m)^[a-z][^ ]*:.*`).FindAllString(b.String(), -1)
	}
	for name, c := range map[string]struct {
		change func(*result.Result)
		alike  bool
	}{
		"host":       {func(r *result.Result) { r.Env.Host = "b" }, true},
		"validity":   {func(r *result.Result) { r.Validity.Add(reason.MachineBusy.New("busy")) }, true},
		"safety":     {func(r *result.Result) { r.Safety.Verdict = result.Unchecked }, true},
		"toolchain":  {func(r *result.Result) { r.Env.Go = "go2" }, true},
		"volume":     {func(r *result.Result) { r.Env.Disk.Device = "/dev/sdb" }, true},
		"device":     {func(r *result.Result) { r.Env.Disk.Device = "/dev/nvme0" }, false},
		"cpu":        {func(r *result.Result) { r.Env.CPU = "b" }, false},
		"kernel":     {func(r *result.Result) { r.Env.Kernel = "b" }, false},
		"cores":      {func(r *result.Result) { r.Env.Cores = 8 }, false},
		"gomaxprocs": {func(r *result.Result) { r.Env.GOMAXPROCS = 8 }, false},
		"quota":      {func(r *result.Result) { r.Env.CPUQuota = 0.5 }, false},
		"idle quota": {func(r *result.Result) { r.Env.CPUQuota = 4 }, true},
	} {
		a := &result.Result{}
		a.Env.Host, a.Env.CPU, a.Env.Disk.Device, a.Env.Cores = "a", "a", "/dev/sda", 2
		b := *a
		c.change(&b)
		benchstat, compare := slices.Equal(keys(a), keys(&b)), unlike(a, []*result.Result{&b}) == nil
		if benchstat != c.alike || compare != c.alike {
			t.Errorf("another %s: comparable for benchstat: %t, for compare: %t", name, benchstat, compare)
		}
	}
}
