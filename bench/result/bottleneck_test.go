package result

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/engine"
)

const (
	us = int64(time.Microsecond)
	ms = int64(time.Millisecond)
)

// idle returns the record of a closed loop that saturates nothing, on four cores, with the given mean latency.
func idle(mean int64) *Result {
	return &Result{
		Config: Config{Cluster: "process", Clients: 2, Inflight: 8, Procs: 4, Fsync: "always", Compress: "none",
			ValueRatio: 1, API: "block", Extra: map[string]string{}},
		Env:        env.Info{Cores: 4},
		Throughput: Throughput{Ops: 10_000, OpsPerSec: 10_000, Window: 1e9},
		Latency:    Latencies{Response: Latency{Mean: mean}, Service: Latency{Mean: mean}},
		Cost:       Cost{CPU: 50_000, WALBytes: 100, Fsyncs: 0.3},
		Nodes:      []Node{{Node: 1, CPU: 2e8}, {Node: 2, CPU: 2e8}},
		Limits:     Limits{FsyncP50: 150 * us, LoopbackRTTP50: 20 * us}, GeneratorCores: 0.3,
	}
}

// TestBreakdownAddsUp checks that no time is counted twice or invented, even if the nodes report more than the clients
// measured.
func TestBreakdownAddsUp(t *testing.T) {
	for name, c := range map[string]struct {
		change         func(*Result)
		measured, want Breakdown
	}{
		"the quorum's time includes the disk's": {func(r *Result) { r.Latency.Lag.Mean = 30 * us },
			Breakdown{Client: 10 * us, Batch: 200 * us, Disk: 300 * us, Quorum: 400 * us, Apply: 50 * us},
			Breakdown{ms, 40 * us, 10 * us, 200 * us, 300 * us, 100 * us, 50 * us, 10 * us, 290 * us, ""}},
		"more than the mean": {func(*Result) {}, Breakdown{Batch: 500 * us, Disk: 900 * us, Quorum: 800 * us},
			Breakdown{Mean: ms, Batch: 200 * us, Disk: 800 * us}},
		"reads are left out": {func(r *Result) { r.Latency.Writes, r.Limits = &Latency{Mean: 2 * ms}, Limits{} },
			Breakdown{Quorum: ms}, Breakdown{Mean: 2 * ms, Quorum: ms, Unexplained: ms}},
		"an older build": {func(r *Result) { r.Stages.Queue.Mean, r.Stages.Quorum.Mean = 300*us, 680*us }, Breakdown{},
			Breakdown{Mean: ms, Network: 10 * us, Batch: 300 * us, Quorum: 680 * us, Reply: 10 * us, Method: "per_batch"}},
		"another system": {func(*Result) {}, Breakdown{}, Breakdown{}},
		"only reads":     {func(r *Result) { r.Config.Reads = 1 }, Breakdown{Quorum: ms}, Breakdown{}},
	} {
		r := idle(ms)
		c.change(r)
		if r.SetBreakdown(c.measured); r.Breakdown != c.want {
			t.Errorf("%s: got %+v, want %+v", name, r.Breakdown, c.want)
		}
	}
}

// TestOldRecordIsMarked checks that the stages derived from an old record cannot pass for measured ones.
func TestOldRecordIsMarked(t *testing.T) {
	old := closed()
	old.Breakdown = Breakdown{}
	var text strings.Builder
	if err := old.Encode(&text); err != nil {
		t.Fatal(err)
	}
	if r, err := Decode(strings.NewReader(text.String())); err != nil {
		t.Fatal(err)
	} else if b := r.Breakdown; b.Mean == 0 || b.Method != "old_record" {
		t.Errorf("got %+v", b)
	}
}

// TestBottleneck checks that the sentence names the largest stage, and that the same stage gets a different cause and
// setting for each thing that the nodes measured.
func TestBottleneck(t *testing.T) {
	type activity = engine.Activity
	slowApply := func(_ *Result, a *activity) { a.Applier.Apply = 95e7 }
	idleShare := func(share float64) func(*Result, *activity) {
		return func(r *Result, _ *activity) { r.Figures = map[string][]float64{"idle_share": {share}} }
	}
	for _, c := range []struct {
		stage                string
		change               func(*Result, *activity)
		limit, setting, text string
	}{
		{"batch", func(r *Result, a *activity) { a.Waits.Window, r.Breakdown.Quorum = 9, ms }, LimitInflight, "window", "1 slot"},
		{"batch", func(_ *Result, a *activity) { a.Waits.Window, a.FullBatches = 9, 90 }, LimitInflight, "batch-bytes", "90% of the batches"},
		{"batch", func(_ *Result, a *activity) { a.Waits.Window, a.Waits.Delay = 1, 9 }, LimitInflight, "batch-delay", "to fill"},
		{"batch", func(_ *Result, a *activity) { a.Waits.Pipeline = 9 }, LimitDiskSync, "inflight", "earlier batches"},
		{"batch", func(_ *Result, a *activity) { a.Waits.Link = 9 }, LimitLink, "", "node 2's links"},
		{"batch", func(_ *Result, a *activity) { a.Waits.Memory = 9 }, LimitMemory, "memory-budget", "no memory"},
		{"batch", func(_ *Result, a *activity) { a.Waits.LogFull = 9 }, LimitSnapshot, "snapshot-bytes", "log was full"},
		{"batch", func(r *Result, a *activity) { a.Waits.Protocol = 9; slowApply(r, a) }, LimitStateMachine, "groups", "95%"},
		{"batch", func(_ *Result, a *activity) { *a = activity{} }, LimitUnclear, "", "does not measure"},
		{"disk", func(r *Result, _ *activity) { r.Config.Rate = 100 }, LimitDiskSync, "data-dir", "5.00 ms for each"},
		{"disk", func(_ *Result, a *activity) { a.LogBytes = 1e9 }, LimitDiskSync, "inflight", "sync"},
		{"disk", func(_ *Result, a *activity) { a.LogBytes, a.LogFastest = 1e9, 1e5 }, LimitDiskBandwidth, "data-dir", "MiB"},
		{"disk", func(r *Result, a *activity) { r.Cost.CPU, a.LogFastest = 350_000, 1e5 }, LimitNodeCPU, "hosts", "3.50 of 4"},
		{"quorum", func(_ *Result, a *activity) { a.RoundTrip = 6e6 }, LimitRoundTrip, "inflight", "6.00 ms"},
		{"quorum", func(r *Result, a *activity) { a.RoundTrip, a.Waits.Window, r.Breakdown.Batch = 6e6, 9, 3*ms },
			LimitInflight, "window", "another 30%"},
		{"quorum", func(r *Result, _ *activity) { r.Link = &Link{Utilization: 0.95} }, LimitLink, "link-bandwidth", "95% full"},
		{"quorum", func(r *Result, _ *activity) { r.Validity.Busy = true }, LimitNodeCPU, "", "other programs"},
		{"quorum", func(r *Result, _ *activity) {
			r.Faults = []Fault{{Kind: "slow-link", Writes: &Phases{During: Phase{Response: Latency{Count: 90, Mean: 11 * ms}},
				After: Phase{Response: Latency{Count: 10, Mean: ms}}}}}
		}, LimitFault, "fault", "slow-link caused 90%"},
		{"apply", func(r *Result, a *activity) { r.Config.Groups = 4; slowApply(r, a) }, LimitStateMachine, "groups", "in group 3"},
		{"apply", func(_ *Result, a *activity) { a.Applier.Snapshot = 5e8 }, LimitSnapshot, "snapshot-bytes", "with snapshots"},
		{"apply", func(r *Result, a *activity) {
			r.Latency.Reads, a.Applier.Query, r.Breakdown = &r.Latency.Response, 9e8, Breakdown{}
			r.SetReadBreakdown(ms, 6*ms)
		}, LimitStateMachine, "groups", "of a read's"},
		{"apply", func(r *Result, a *activity) {
			r.Latency.Reads, a.Applier.Apply, r.Breakdown = &r.Latency.Response, 1e7, Breakdown{}
			r.SetReadBreakdown(ms, 6*ms)
		}, LimitUnclear, "", "background"},
		{"quorum", func(r *Result, a *activity) { // read-modify-writes
			a.RoundTrip, r.Breakdown.Quorum, r.Breakdown.Unexplained, r.ReadBreakdown.Quorum = 3e6, 3*ms, 4*ms, 3*ms
			r.Streams = []Stream{{Kind: "writes", Ops: 9, AfterRead: 9}}
		}, LimitRoundTrip, "inflight", "3.00 ms"},
		{"disk", func(r *Result, a *activity) { a.LogBytes, a.LogFastest, r.Limits.FsyncP50 = 1e9, 1e5, 4*ms },
			LimitDiskSync, "inflight", "sync"},
		{"disk", func(r *Result, _ *activity) {
			r.Config.Extra["quorum"], r.Nodes[0].Activity = "p1=2,p2=1", activity{Log: 1e6, LogWrites: 1}
		}, LimitDiskSync, "inflight", "node 1's log"},
		{"disk", func(r *Result, _ *activity) { // an overload beside a harmless fault
			phase := func(mean int64) Phase { return Phase{Response: Latency{Count: 90, Mean: mean}} }
			r.Faults = []Fault{{Kind: "pause", Writes: &Phases{Before: phase(ms), During: phase(10 * ms), After: phase(20 * ms)}}}
		}, LimitDiskSync, "inflight", "sync"},
		{"unexplained", func(r *Result, a *activity) { r.Env.Cores, a.Loop = 64, 9e8 }, LimitNodeCPU, "groups", "event loop"},
		{"unexplained", func(r *Result, _ *activity) { r.Env.Cores, r.Nodes[1].CPU = 64, 2e9 }, LimitInflight, "inflight", "free"},
		{"unexplained", func(r *Result, _ *activity) { r.Config.Rate = 100 }, LimitRate, "rate", "free"},
		{"unexplained", idleShare(0.25), LimitInflight, "inflight", "free"},
		{"unexplained", idleShare(0.15), LimitNodeCPU, "hosts", "85% of the machine's"},
		{"unexplained", idleShare(0), LimitInflight, "inflight", "free"}, // a kernel that counts no CPU time
		{"unexplained", func(r *Result, _ *activity) { r.Env.OthersNanos, r.Cost.Messages = 26e8, 2 },
			LimitNodeCPU, "inflight", "85% of the machine's"},
		{"unexplained", func(r *Result, _ *activity) { r.Nodes[1].CPU, r.Config.Procs = 95e7, 1 }, LimitNodeCPU, "procs", "node 2"},
		{"unexplained", func(r *Result, _ *activity) { r.GeneratorCores = 3 }, LimitGenerator, "hosts", "generator"},
		{"client", func(r *Result, _ *activity) { r.Config.Rate = 1e5 }, LimitInflight, "inflight", "limit of 8"},
		{"client", func(r *Result, a *activity) { r.Config.Rate, r.Breakdown.Apply = 1e5, ms; slowApply(r, a) },
			LimitStateMachine, "groups", "earlier operations"},
		{"client", func(r *Result, _ *activity) { r.Validity.Add(reason.GeneratorCPU.New("x")) }, LimitGenerator, "generators", "cores"},
		{"", func(r *Result, _ *activity) { r.Link = &Link{RoundTrip: 9 * ms} }, LimitRoundTrip, "inflight", "9.00 ms"},
		{"", func(r *Result, _ *activity) { r.Link = &Link{RoundTrip: 50 * ms} }, LimitUnclear, "", "not measured"},
		{"", func(r *Result, _ *activity) { r.Validity.Busy = true }, LimitNodeCPU, "", "other programs"},
		{"", func(r *Result, _ *activity) { r.Throughput.Ops = 0 }, LimitUnclear, "", "nothing"},
	} {
		r := idle(10 * ms)
		r.Config.Window, r.Config.BatchBytes, r.Latency.Response.Count = 1, 1024, 100
		r.Nodes[1].Activity = activity{Group: 3, Elapsed: 1e9, Requests: 1, Batches: 100, Log: 5e8, LogWrites: 100,
			LogBytes: 1e4, LogFastest: 4e6}
		for _, s := range r.Breakdown.Each() {
			if s.Name == c.stage {
				r.Breakdown = Breakdown{Mean: 10 * ms, Disk: 100 * us}
				*s.Nanos = 6 * ms
			}
		}
		c.change(r, &r.Nodes[1].Activity)
		r.Explain()
		b := r.Bottleneck
		if b.Stage != c.stage || b.Limit != c.limit || b.Setting != c.setting || !strings.Contains(b.Text, c.text) ||
			c.stage != "" && !strings.HasPrefix(b.Text, stageSubjects[c.stage]+" takes 60%") {
			t.Errorf("got %+v, want %s, %s, --%s and %q", b, c.stage, c.limit, c.setting, c.text)
		}
	}
}

// TestLateGeneratorAdvice checks that the advice for a late generator fits the evidence. A generator that was mostly
// idle does not need more CPU time or a lower rate.
func TestLateGeneratorAdvice(t *testing.T) {
	for want, change := range map[string]func(*Result){
		"in use; move the nodes":             func(r *Result) { r.Cost.CPU = 350_000 },
		"in use; stop other programs":        func(r *Result) { r.Env.OthersNanos = 3e9 },
		"other machines with --hosts":        func(r *Result) { r.Env.OthersNanos = 3e9 },
		"--cluster process and --hosts":      func(r *Result) { r.Env.OthersNanos, r.Config.Cluster = 3e9, "inproc" },
		"with --load-hosts":                  func(r *Result) { r.Env.OthersNanos, r.Config.Extra["hosts"] = 3e9, "a" },
		"it needed 0.95 cores; lower --rate": func(r *Result) { r.GeneratorCores = 0.95 },
		"the cause is unclear":               func(r *Result) { r.Pauses = nil },
	} {
		r := idle(ms)
		r.Pauses = &Pauses{}
		r.Validity.Add(reason.TooFewSamples.New("too few samples"), reason.GeneratorLate.New("generator late"))
		change(r)
		r.Explain()
		got := r.Validity.Reasons[1]
		if !strings.Contains(got, want) || strings.Contains(got, "--rate") != strings.Contains(want, "--rate") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestNothingHoldsOnBusyMachine checks that a report does not vouch for latencies that a second disturbance affects.
func TestNothingHoldsOnBusyMachine(t *testing.T) {
	for other, holds := range map[reason.Code]bool{reason.TooFewSamples: true, reason.MachineBusy: false} {
		r := idle(ms)
		r.Validity.Add(reason.GeneratorLate.New("generator late; the service times still hold"), other.New("x"))
		r.Explain()
		if got := r.Validity.Reasons[0]; strings.Contains(got, "still hold") != holds || !strings.Contains(got, "unclear") {
			t.Errorf("with %s: %s", other, got)
		}
	}
}

// TestPipeShareNeedsClosedLoop checks that an open loop, whose rate the user chose, is not rated against the bare pipe.
func TestPipeShareNeedsClosedLoop(t *testing.T) {
	for rate, want := range map[float64]bool{0: true, 2000: false} {
		r := closed()
		r.Config.Rate = rate
		var b strings.Builder
		if err := r.Page().Text(&b, false); err != nil || strings.Contains(b.String(), "this run reaches") != want {
			t.Errorf("at a rate of %v: %v\n%s", rate, err, &b)
		}
	}
}
