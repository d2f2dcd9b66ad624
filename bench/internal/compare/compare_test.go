package compare

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// synthetic returns a simulated run on a machine of the given speed, with 5% noise between runs and skewed tail
// latencies.
func synthetic(rng *rand.Rand, speed float64) *result.Result {
	rate := 500_000 * speed * math.Exp(0.05*rng.NormFloat64())
	p99 := 10e6 / speed * math.Exp(0.15*rng.NormFloat64()+0.05*rng.ExpFloat64())
	return &result.Result{
		SchemaVersion: 1, Validity: result.Validity{Verdict: result.Valid},
		Safety:     result.Safety{Verdict: result.OK, Linearizable: result.Unchecked},
		Throughput: result.Throughput{OpsPerSec: rate, Ops: uint64(rate)},
		Latency: result.Latencies{Response: result.Latency{P50: int64(2e9 / rate), P90: int64(p99), P99: int64(p99),
			P999: int64(p99), Max: int64(p99), Count: 1000}},
		Cost: result.Cost{
			CPU: 2000 / speed * math.Exp(0.03*rng.NormFloat64()), WALBytes: 84.5 + 0.02*rng.NormFloat64(),
			NetBytes: 60 + 0.2*rng.NormFloat64(),
			Fsyncs:   0.002 * math.Exp(0.1*rng.NormFloat64()), Messages: 0.008 * math.Exp(0.05*rng.NormFloat64()),
			Allocs: 0.03 * math.Exp(0.5*rng.NormFloat64()),
		},
		Nodes:  []result.Node{{Node: 1, Commands: uint64(rate)}},
		Stages: result.Stages{Batch: result.Latency{Count: int64(rate / 900 * math.Exp(0.03*rng.NormFloat64()))}},
	}
}

// locked returns a simulated lockstep run.
func locked(rng *rand.Rand) *result.Result {
	r := synthetic(rng, 1)
	r.Cost = result.Cost{CPU: 500_000, WALBytes: 419.5 + 0.2*rng.NormFloat64(), NetBytes: 540 + 2*rng.NormFloat64(),
		Fsyncs: 2.9 + 0.04*rng.NormFloat64(), Messages: 5.08 + 0.02*rng.NormFloat64(),
		Allocs: 12.5 + 0.2*rng.NormFloat64()}
	r.Nodes[0].Commands, r.Stages.Batch.Count = 1000, 1000
	return r
}

// drifting returns pairs of simulated runs on a machine whose speed drifts by more than the effect to detect. B is
// slower than A by the fraction slow.
func drifting(seed uint64, pairs int, slow float64) Sets {
	rng := rand.New(rand.NewPCG(seed, 9))
	s := Sets{Paired: true}
	drift := 0.0
	for range pairs {
		drift = 0.8*drift + 0.1*rng.NormFloat64()
		s.A = append(s.A, synthetic(rng, math.Exp(drift)))
		s.B = append(s.B, synthetic(rng, math.Exp(drift)*(1-slow)))
	}
	for range 3 {
		s.LockA, s.LockB = append(s.LockA, locked(rng)), append(s.LockB, locked(rng))
	}
	return s
}

// TestRates checks that noise is never reported as a regression, and that a real 10% slowdown is nearly always
// detected. Pairs vary by 7% here, and the machine drifts by more.
func TestRates(t *testing.T) {
	falseAlarms, found, fasterFlagged := 0, 0, 0
	for seed := range uint64(100) {
		if r := Evaluate(drifting(seed, 10, 0), DefaultOptions()); r.Verdict != OK {
			falseAlarms++
			t.Logf("same build, seed %d: %v", seed, r.Reasons)
		}
		if Evaluate(drifting(seed, 16, 0.10), DefaultOptions()).Verdict == Regression {
			found++
		}
		if r := Evaluate(drifting(seed, 10, -0.10), DefaultOptions()); r.Verdict != OK {
			fasterFlagged++
		}
	}
	if falseAlarms != 0 || fasterFlagged != 0 {
		t.Errorf("the same build was called a regression in %d of 100 draws, a faster one in %d", falseAlarms,
			fasterFlagged)
	}
	if found < 90 {
		t.Errorf("a slowdown of 10%% was found in %d of 100 draws of 16 pairs", found)
	}
	t.Logf("10%% found in %d of 100", found)
}

// find returns the metric with the given stage and name.
func find(t *testing.T, r *Report, stage, name string) Metric {
	t.Helper()
	for _, m := range r.Metrics {
		if m.Stage == stage && m.Name == name {
			return m
		}
	}
	t.Fatalf("no %s %s in %+v", stage, name, r.Metrics)
	return Metric{}
}

// TestExact checks that exact counts detect changes too small to show in timings, and that counts that depend on timing
// cannot fail the comparison.
func TestExact(t *testing.T) {
	s := drifting(1, 10, 0)
	r := Evaluate(s, DefaultOptions())
	for stage, want := range map[string]map[string]bool{
		Lockstep: {"fsyncs": true, "messages": true, "log bytes": true, "network bytes": true, "allocations": true,
			"batch occupancy": true},
		Load: {"fsyncs": false, "messages": false, "log bytes": true, "network bytes": true, "allocations": false,
			"batch occupancy": false},
	} {
		for name, exact := range want {
			if m := find(t, r, stage, name); m.Exact != exact || m.Gate != exact || exact && m.Verdict != Same ||
				!exact && m.Verdict != Info {
				t.Errorf("%s %s: %+v", stage, name, m)
			}
		}
	}
	for _, b := range s.LockB {
		b.Cost.Fsyncs++
	}
	if r = Evaluate(s, DefaultOptions()); r.Verdict != Regression || find(t, r, Lockstep, "fsyncs").Verdict != Worse ||
		len(r.Reasons) != 1 || !strings.Contains(r.Reasons[0], "fsyncs per command") {
		t.Errorf("a third more fsyncs: %s %v", r.Verdict, r.Reasons)
	}
	// An exact count detects the regression even with too few runs for an interval.
	s.A, s.B = s.A[:1], s.B[:1]
	if r = Evaluate(s, DefaultOptions()); r.Verdict != Regression {
		t.Errorf("with one pair: %s", r.Verdict)
	}
	s.LockA, s.LockB = s.LockB, s.LockA
	if r = Evaluate(s, DefaultOptions()); r.Verdict != Inconclusive ||
		find(t, r, Lockstep, "fsyncs").Verdict != Better {
		t.Errorf("a third fewer: %s", r.Verdict)
	}
	// Occupancy is better when higher.
	for _, b := range s.LockB {
		b.Stages.Batch.Count *= 2
	}
	if r = Evaluate(s, DefaultOptions()); find(t, r, Lockstep, "batch occupancy").Verdict != Worse {
		t.Errorf("half the occupancy: %+v", find(t, r, Lockstep, "batch occupancy"))
	}
}

// TestBackgroundAllocations checks that a fraction of an allocation per command is no regression, even if the runs of each
// side agree. Timers cause those, so a slower moment of the machine would fail a build against itself.
func TestBackgroundAllocations(t *testing.T) {
	for more, want := range map[float64]string{0.1: Info, 1: Worse} {
		s := drifting(1, 10, 0)
		for i := range s.LockA {
			s.LockA[i].Cost.Allocs, s.LockB[i].Cost.Allocs = 0.33, 0.33+more
		}
		if m := find(t, Evaluate(s, DefaultOptions()), Lockstep, "allocations"); m.Verdict != want {
			t.Errorf("%v more: %+v", more, m)
		}
	}
}

// TestPerCommand checks that costs are divided by the commands in the same reading. If the nodes are first read late,
// dividing by all operations would understate the cost.
func TestPerCommand(t *testing.T) {
	r := &result.Result{
		Nodes:     []result.Node{{Commands: 950}, {Commands: 970}, {Commands: 960}},
		Intervals: []result.Interval{{Start: -100, Ops: 50}, {Start: 0, Ops: 600}, {Start: 100, Ops: 400}},
	}
	r.Cost.Fsyncs = 3 * 960.0 / 1000
	if got := perCommand(r, r.Cost.Fsyncs); math.Abs(got-3) > 1e-9 {
		t.Errorf("%v fsyncs per command", got)
	}
	r.Config.Reads = 0.5
	if got := perOperation(r, 2); got != 2 {
		t.Errorf("with reads: %v", got)
	}
}

// TestFew checks that too few runs give the verdict Inconclusive rather than OK.
func TestFew(t *testing.T) {
	for n, want := range map[int]string{0: Inconclusive, 5: Inconclusive, 6: OK} {
		s := drifting(2, n, 0)
		for _, paired := range []bool{true, false} {
			s.Paired = paired
			if r := Evaluate(s, DefaultOptions()); r.Verdict != want {
				t.Errorf("%d runs a side, paired %v: %s", n, paired, r.Verdict)
			}
		}
	}
	r := Evaluate(drifting(2, 6, 0), DefaultOptions())
	m := find(t, r, Load, "throughput")
	if m.Lo == nil || m.Confidence != 1-2.0/64 || m.Detectable == nil || *m.Detectable <= 0.03 || *m.Detectable >= 1 ||
		m.P == nil || !m.Gate {
		t.Errorf("%+v", m)
	}
	if find(t, r, Load, "p50").Gate {
		t.Error("the median latency of a closed loop gates")
	}
}

// TestViolated checks that no metrics are compared if a run violated safety.
func TestViolated(t *testing.T) {
	s := drifting(3, 10, 0)
	s.B[4].Safety.Verdict = result.Violated
	if r := Evaluate(s, DefaultOptions()); r.Verdict != Violated || len(r.Metrics) != 0 ||
		!strings.Contains(r.Reasons[0], "side B") {
		t.Errorf("%+v", r)
	}
}

// TestRun checks that the runs are interleaved, so that drift does not look like a difference, and that an invalid pair
// is repeated.
func TestRun(t *testing.T) {
	var order strings.Builder
	rng := rand.New(rand.NewPCG(1, 1))
	seeds := map[int][]uint64{}
	invalid, probes := true, 0
	c := Config{Options: DefaultOptions(), Rounds: 6, Lockstep: 2, Seed: 40, Labels: [2]string{"old", "new"}}
	c.Run = func(_ context.Context, _ <-chan struct{}, o Order) (*result.Result, error) {
		if o.First {
			probes++
		}
		if o.Lockstep {
			order.WriteString(string("ab"[o.Side]))
			return locked(rng), nil
		}
		order.WriteString(string("AB"[o.Side]))
		seeds[o.Side] = append(seeds[o.Side], o.Seed)
		r := synthetic(rng, 1)
		if order.Len() == 10 && invalid {
			invalid = false
			r.Validity.Add(reason.Other.New("for a test"))
		}
		return r, nil
	}
	r, err := Run(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if want := "AB" + "abba" + "ABBAABBAABBAAB"; order.String() != want {
		t.Errorf("order %s, want %s", order.String(), want)
	}
	if r.RunsA != 6 || r.RunsB != 6 || r.Verdict != OK || probes != 1 || len(r.Notes) != 1 ||
		!strings.Contains(r.Notes[0], "for a test") {
		t.Errorf("%+v, %d probes", r, probes)
	}
	for i := range seeds[0] {
		if seeds[0][i] != seeds[1][i] {
			t.Errorf("seeds differ: %v", seeds)
		}
	}
}

// TestRunEnds checks how a comparison ends early: an interruption gives a partial report, a failed run gives an error
// that names the side, and a violation gives the verdict Violated.
func TestRunEnds(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	run := func(after int, r *result.Result, err error) (*Report, error) {
		n := 0
		return Run(context.Background(), Config{Options: DefaultOptions(), Rounds: 6,
			Run: func(context.Context, <-chan struct{}, Order) (*result.Result, error) {
				if n++; n > after {
					return r, err
				}
				return synthetic(rng, 1), nil
			}})
	}
	if r, err := run(7, nil, bench.ErrInterrupted); err != nil || !r.Partial || r.RunsA != 2 ||
		r.Verdict != Inconclusive {
		t.Errorf("%+v, %v", r, err)
	}
	if r, err := run(1, nil, bench.ErrInterrupted); r != nil || !errors.Is(err, bench.ErrInterrupted) {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := run(1, nil, errors.New("no disk")); err == nil || !strings.Contains(err.Error(), "side B: no disk") {
		t.Error(err)
	}
	lost := synthetic(rng, 1)
	lost.Safety.Verdict = result.Violated
	if r, err := run(0, lost, nil); err != nil || r.Verdict != Violated {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestRecorded checks that recorded sets from different machines are rejected, and that differing settings are noted.
func TestRecorded(t *testing.T) {
	s := drifting(4, 8, 0.4)
	dir := t.TempDir()
	for i, r := range s.A {
		var b bytes.Buffer
		if err := r.Encode(&b); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, string(rune('a'+i))+".json"), b.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	read, err := Read(dir, false)
	if err != nil || len(read) != 8 {
		t.Fatalf("%d, %v", len(read), err)
	}
	if r, err := Recorded(read, s.B, false, DefaultOptions()); err != nil || r.Verdict != Regression || r.Paired {
		t.Errorf("%+v, %v", r, err)
	}
	s.B[1].Config.Extra = map[string]string{"link_rtt": "50ms"}
	if _, err := Recorded(read, s.B, false, DefaultOptions()); err == nil || !strings.Contains(err.Error(), "50ms") {
		t.Errorf("a run on another network: %v", err)
	}
	for _, r := range s.B {
		r.Env = env.Info{Host: "other"}
		r.Config.Window = 7
	}
	var unlike *HostError
	if _, err := Recorded(read, s.B, false, DefaultOptions()); !errors.As(err, &unlike) ||
		!strings.Contains(err.Error(), `host "" and "other"`) {
		t.Errorf("%v", err)
	}
	s.B[0].Validity.Add(reason.Other.New("for a test"))
	r, err := Recorded(read, s.B, true, DefaultOptions())
	notes := strings.Join(r.Notes, "\n")
	if err != nil || r.RunsB != 7 || !strings.Contains(r.setup()[2].Text, "window 0 → 7") ||
		!strings.Contains(notes, "--force") || !strings.Contains(notes, "for a test") {
		t.Errorf("%v: %s", err, notes)
	}
	if err := oneConfig("x", []*result.Result{s.A[0], s.B[0]}); err == nil ||
		!strings.Contains(err.Error(), "different settings") {
		t.Errorf("%v", err)
	}
	if _, err := Read(t.TempDir(), false); err == nil {
		t.Error("an empty directory was accepted")
	}
}

// TestRecordedInContainers checks that records that differ only in host name, device number and a little memory count
// as the same machine. It also checks that all records in a file are read and that trailing garbage is an error.
func TestRecordedInContainers(t *testing.T) {
	s := drifting(4, 6, 0)
	machine := env.Info{OS: "linux", Kernel: "6.1", CPU: "x", Cores: 2, GOMAXPROCS: 2, MemoryBytes: 100 << 30,
		Disk: env.Disk{Type: "ext4", Device: "/dev/nvme0n1"}}
	var all bytes.Buffer
	for i, r := range append(s.A, s.B...) {
		r.Env = machine
		r.Env.Host, r.Env.MemoryBytes, r.Env.Disk.Device = string(rune('a'+i)), machine.MemoryBytes-int64(i)<<20,
			"/dev/nvme"+string(rune('0'+i%9))+"n1"
		if i < len(s.A) {
			if err := r.Encode(&all); err != nil {
				t.Fatal(err)
			}
		}
	}
	file := filepath.Join(t.TempDir(), "all.json")
	read := func(more string, force bool) ([]*result.Result, error) {
		if err := os.WriteFile(file, append(bytes.Clone(all.Bytes()), more...), 0o644); err != nil {
			t.Fatal(err)
		}
		return Read(file, force)
	}
	a, err := read("\n", false)
	if err != nil || len(a) != 6 {
		t.Fatalf("%d of 6 records, %v", len(a), err)
	}
	r, err := Recorded(a, s.B, false, DefaultOptions())
	if err != nil || r.RunsA != 6 || !strings.Contains(strings.Join(r.Notes, "\n"), "on 12 hosts") {
		t.Errorf("%+v, %v", r, err)
	}
	for _, more := range []string{"{", "{}", "x"} {
		if _, err := read(more, false); err == nil || !strings.Contains(err.Error(), file+": record 7: ") {
			t.Errorf("with %q behind them: %v", more, err)
		}
	}
	s.B[5].Env.CPU = "y"
	var other bytes.Buffer
	if err := s.B[5].Encode(&other); err != nil {
		t.Fatal(err)
	}
	if _, err := read(other.String(), false); err == nil || !strings.Contains(err.Error(), `cpu "x" and "y"`) {
		t.Errorf("another processor in one set: %v", err)
	}
	if a, err := read(other.String(), true); err != nil || len(a) != 7 {
		t.Errorf("with force: %d, %v", len(a), err)
	}
	if _, err := Recorded(a, s.B, false, DefaultOptions()); err == nil {
		t.Error("another processor in the other set passes")
	}
	if _, err := read("", false); err != nil {
		t.Error(err)
	}
	all.Reset()
	if _, err := read("", false); err == nil {
		t.Error("an empty file was accepted")
	}
}

// TestRecordedProcs checks that old records without Procs are comparable with newer ones, and that a different Procs is
// reported.
func TestRecordedProcs(t *testing.T) {
	old := &result.Result{Config: result.Config{Cluster: "process"}, Env: env.Info{GOMAXPROCS: 2}}
	for procs, want := range map[int]string{0: "", 2: "", 1: `procs "2" and "1"`} {
		later := *old
		later.Config.Procs = procs
		if got := strings.Join(settingsDiffer(old, &later), "; "); got != want {
			t.Errorf("%d threads: %s, want %s", procs, got, want)
		}
	}
	if old.Config.Procs != 0 {
		t.Error("the record has been changed")
	}
}

// TestBetterFirst checks that the report's title states whether B is better or worse.
func TestBetterFirst(t *testing.T) {
	for slow, want := range map[float64]string{-0.5: "paxbench compare: B is better\n",
		0.5: "paxbench compare: B is worse\n", 0: "paxbench compare: no regression is shown\n"} {
		var text bytes.Buffer
		r := Evaluate(drifting(5, 10, slow), DefaultOptions())
		if err := r.Page().Text(&text, false); err != nil || !strings.HasPrefix(text.String(), want) {
			t.Errorf("slower by %v: %v, no %q in\n%s", slow, err, want, &text)
		}
		if slow < 0 && !strings.Contains(text.String(),
			"VERDICT   B is better, and nothing is worse:\n          better in throughput") {
			t.Errorf("got\n%s", &text)
		}
	}
}

// TestFormats checks that the text and Markdown reports contain the verdict and metrics, and that the JSON is valid
// even without finite intervals.
func TestFormats(t *testing.T) {
	for n, want := range map[int]string{2: "INCONCLUSIVE", 10: "ok: no regression"} {
		r := Evaluate(drifting(5, n, 0), DefaultOptions())
		r.LabelA, r.LabelB = "--window 8", "--window 16"
		var text, markdown, encoded bytes.Buffer
		if err := errors.Join(r.Details().Text(&text, false), r.Details().Markdown(&markdown),
			render.WriteJSON(&encoded, r)); err != nil {
			t.Fatal(err)
		}
		for _, s := range []string{want, "throughput (gate)", "log bytes", "--window 16"} {
			if !strings.Contains(text.String(), s) || !strings.Contains(markdown.String(), s) {
				t.Errorf("%d pairs: no %q in\n%s\n%s", n, s, &text, &markdown)
			}
		}
		var back Report
		if err := json.Unmarshal(encoded.Bytes(), &back); err != nil || back.Verdict != r.Verdict ||
			len(back.Metrics) != len(r.Metrics) {
			t.Errorf("%v\n%s", err, &encoded)
		}
		if n == 10 {
			t.Logf("\n%s", &text)
		}
	}
}
