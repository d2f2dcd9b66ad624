package report

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// This file makes up records of every kind, with the large numbers and long names that strain a layout.

// noisyRuns returns n runs whose throughput is about scale times 1.4 million, with 2% of noise.
func noisyRuns(rng *rand.Rand, n int, scale float64) (runs []*result.Result) {
	base := closed()
	for range n {
		r := *base
		noise := func(share float64) float64 { return 1 + share*rng.NormFloat64() }
		r.Throughput.OpsPerSec = 1.4e6 * scale * noise(0.02)
		r.Latency.Response.P50 = int64(8e6 / scale * noise(0.02))
		r.Latency.Response.P99 = int64(20e6 * noise(0.1))
		r.Cost.CPU = 900 / scale * noise(0.01)
		runs = append(runs, &r)
	}
	return runs
}

// sampleComparison returns a comparison in which B's throughput is scale times A's.
func sampleComparison(scale float64) *comparison.Report {
	rng := rand.New(rand.NewPCG(1, 2))
	a, b := noisyRuns(rng, 10, 1), noisyRuns(rng, 10, scale)
	r := comparison.Evaluate(comparison.Sets{A: a, B: b, LockA: a[:3], LockB: b[:3], Paired: true},
		comparison.DefaultOptions())
	r.LabelA, r.LabelB = "base, main (1a2b3c4)", "/example/long/path/to/a/big/checkout/compare.Xy12Ab/head --window 8"
	r.Notes = []string{"a note about the machine"}
	return r
}

// sampleFailover returns the record of 20 failures whose outages are 20, 30, 40 and so on milliseconds, shuffled.
func sampleFailover(t *testing.T) *experiment.FailoverRecord {
	const ms = int64(time.Millisecond)
	r := closed()
	r.Config.Rate, r.Intervals = 1000, nil
	for at := int64(0); at < 86_000*ms; at += 100 * ms {
		r.Intervals = append(r.Intervals, result.Interval{Start: at, Length: 100 * ms, Ops: 100, P50: ms, P99: 2 * ms,
			Max: 3 * ms})
	}
	for i := range int64(20) {
		f := result.Fault{Kind: "kill", Target: "leader", At: (2000 + 4200*i) * ms, Unavailable: (20 + i*7%20*10) * ms,
			UnavailableAfterHeal: ms + i*ms/4}
		f.Healed, f.Recovered = f.At+2000*ms, f.Unavailable
		r.Faults = append(r.Faults, f)
		during, after := &r.Intervals[f.At/(100*ms)], &r.Intervals[f.At/(100*ms)+1]
		during.Ops, after.Ops, after.P99, after.Max = 0, 200, f.Unavailable, f.Unavailable
	}
	plan := &experiment.Failover{Fault: "kill:leader", Kills: 20, Down: time.Second, Gap: time.Second}
	record, err := plan.Run(t.Context(), &experiment.Lab{Log: func(string, ...any) {},
		Bench: func(context.Context, bench.Config) (*result.Result, error) { return r, nil }})
	if err != nil {
		t.Fatal(err)
	}
	return record.(*experiment.FailoverRecord)
}

// sampleTrend returns 40 commits. Commit 15 is 12% slower than those before, and commit 28 repairs that.
func sampleTrend() *comparison.Trend {
	rng := rand.New(rand.NewPCG(3, 4))
	var runs []comparison.TrendRun
	for i := range 40 {
		scale := 1.0
		if i >= 15 && i < 28 {
			scale = 0.88
		}
		for _, r := range noisyRuns(rng, 3, scale) {
			r.Env.Commit, r.Env.Modified = fmt.Sprintf("c0de%03d", i), false
			runs = append(runs, comparison.TrendRun{Result: r})
		}
	}
	return comparison.TrendOf(nil, runs, 0.03, false)
}

// sampleSweep returns six rounds of every combination of the axes, such as "nodes=1,3". The last combination is invalid.
func sampleSweep(t *testing.T, axes ...string) *experiment.SweepRecord {
	var parsed []experiment.Axis
	for _, text := range axes {
		a, err := experiment.ParseAxis(text)
		if err != nil {
			t.Fatal(err)
		}
		parsed = append(parsed, a)
	}
	points, err := experiment.Combine(parsed, 1)
	if err != nil {
		t.Fatal(err)
	}
	rng, r := rand.New(rand.NewPCG(5, 6)), &experiment.SweepRecord{Dir: "results"}
	for i, p := range points {
		for round, run := range noisyRuns(rng, 6, 1/(1+float64(i)/3)) {
			r.Rows = append(r.Rows, experiment.SweepRow{Settings: p.Settings, Repeat: round + 1, Validity: result.Valid,
				Safety: result.OK, Ops: run.Throughput.OpsPerSec, Response: run.Latency.Response, Cost: run.Cost})
		}
	}
	last := &r.Rows[len(r.Rows)-1]
	last.Validity, last.Reasons = result.Invalid, []string{"node 2 did not catch up"}
	return r
}

func sampleSearch() *experiment.SearchRecord {
	r := &experiment.SearchRecord{Verdict: experiment.Found, SLOs: []string{"p99<5ms"}, Best: 512e3, Missed: 1024e3}
	for rate := 1000.0; rate < 2e6; rate *= 2 {
		l := result.Latency{P50: int64(3e5 + rate), P99: int64(1e6 + 7*rate), Count: 100}
		r.Curve = append(r.Curve, &experiment.SearchPoint{Rate: rate, Runs: []experiment.Measured{
			{Met: l.P99 < 5e6, Valid: true, OpsPerSec: rate, Response: l, Service: l}}})
	}
	return r
}

func experimentPage(t *testing.T, records ...experiment.Record) string {
	t.Helper()
	var all []Experiment
	for i, r := range records {
		all = append(all, Experiment{fmt.Sprint("record-", i+1), r})
	}
	var b strings.Builder
	if err := ExperimentsHTML(&b, all); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// samplePages returns a page of each kind of experiment, a trend, and a run with a long headline number.
func samplePages(t *testing.T) map[string]string {
	var trend strings.Builder
	if err := TrendHTML(&trend, sampleTrend()); err != nil {
		t.Fatal(err)
	}
	fast := closed()
	fast.Throughput.OpsPerSec, fast.Throughput.LongestGap = 16_763_051, 109e6
	return map[string]string{
		"run fast":      pageOf(Run{"fast", fast}),
		"compare":       experimentPage(t, sampleComparison(0.9)),
		"two compares":  experimentPage(t, sampleComparison(1), sampleComparison(0.1)),
		"failover":      experimentPage(t, sampleFailover(t)),
		"sweep":         experimentPage(t, sampleSweep(t, "nodes=1,3,5,7,9", "fsync=always,never")),
		"sweep of load": experimentPage(t, sampleSweep(t, "nodes=3,5", "clients=1,16,256")),
		"sweep as bars": experimentPage(t, sampleSweep(t, "fault=kill:leader@2s+2s;partition:leader:clients=yes@2s+2s",
			"value-size=16;list:16,64,256,1KiB,4KiB,16KiB")),
		"grid of 2": experimentPage(t, sampleGrid([]int{3, 5}, "kill:leader")),
		"grid of 30": experimentPage(t, sampleGrid([]int{1, 3, 5, 7, 9}, "", "kill:leader", "pause:leader", "power",
			"partition:leader:clients=yes", "slow-link:all:latency=5ms,jitter=2ms,bandwidth=1MiB")),
		"repeat": experimentPage(t, &experiment.RepeatRecord{Summary: sampleSweep(t, "nodes=3,5").Summarize()[0],
			Runs: []*result.Result{closed(), closed(), closed(), closed(), closed(), closed()}}),
		"systems":  experimentPage(t, sampleSystems()),
		"search":   experimentPage(t, sampleSearch()),
		"groups":   experimentPage(t, filled[experiment.GroupsRecord]()),
		"scenario": experimentPage(t, filled[experiment.ScenarioRecord]()),
		"metastability": experimentPage(t, &experiment.MetastabilityRecord{Verdict: experiment.Recovered, Run: faulty(),
			Phases: []experiment.Phase{{Name: "overload"}}}),
		"trend": trend.String(),
	}
}
