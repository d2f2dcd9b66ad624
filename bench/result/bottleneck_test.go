package result

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/reason"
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

// TestBottleneck checks that each kind of evidence names its limit and its setting, and that weak or contradictory
// evidence names none.
func TestBottleneck(t *testing.T) {
	var (
		fast  = Breakdown{Mean: ms, Batch: 300 * us, Disk: 400 * us, Quorum: 100 * us, Apply: 50 * us}
		disk  = Breakdown{Mean: 12 * ms, Batch: 5 * ms, Disk: 6 * ms, Quorum: 100 * us}
		far   = Breakdown{Mean: 60 * ms, Batch: 9 * ms, Disk: 400 * us, Quorum: 50 * ms}
		apply = Breakdown{Mean: 30 * ms, Batch: 20 * ms, Disk: 400 * us, Apply: 9 * ms}
		queue = Breakdown{Mean: 10 * ms, Batch: 9500 * us, Disk: 400 * us}
	)
	nothing := func(*Result) {}
	shaped := func(r *Result) { r.Config.Extra["link_rtt"] = "50ms" }
	inproc := func(r *Result) { r.Config.Cluster, r.Config.Procs, r.GeneratorCores = "inproc", 0, 0 }
	lagging := func(r *Result) {
		r.Config.Rate, r.Latency.Lag.Mean, r.Latency.Service.Mean = 20_000, 99*ms, 1600*us
	}
	reads := func(mean int64) func(*Result) {
		return func(r *Result) { r.Link, r.Latency.Response.Mean = &Link{RoundTrip: 50 * ms}, mean }
	}
	backlog := fast
	backlog.Mean, backlog.Client = 100*ms, 99*ms
	for _, c := range []struct {
		name           string
		stages         Breakdown
		change         func(*Result)
		limit, setting string
	}{
		{"nothing is used up", fast, nothing, LimitInflight, "inflight"},
		{"the same at a fixed rate", fast, func(r *Result) { r.Config.Rate = 10_000 }, LimitUnclear, ""},
		{"the same on a busy machine", fast, func(r *Result) { r.Validity.Busy = true }, LimitUnclear, ""},
		{"a window of one", queue, func(r *Result) { r.Config.Window, r.Config.Inflight = 1, 4096 }, LimitInflight, "window"},
		{"a long wait although the window cannot fill", queue, func(r *Result) { r.Config.Window = 32 }, LimitUnclear, ""},
		{"most of the time in the client", Breakdown{Mean: ms, Client: 800 * us, Disk: 200 * us}, nothing, LimitUnclear, ""},
		{"a long time in the client", Breakdown{Mean: 3 * ms, Client: 1200 * us, Batch: 900 * us, Disk: 900 * us}, nothing,
			LimitUnclear, ""},
		{"the leader uses one core of many", fast, func(r *Result) { r.Env.Cores, r.Config.Procs, r.Nodes[0].CPU = 64, 64, 1e9 },
			LimitUnclear, ""},
		{"one process uses all cores", fast, func(r *Result) { inproc(r); r.Cost.CPU = 350_000 }, LimitUnclear, ""},
		{"one process uses one core", fast, func(r *Result) { inproc(r); r.Cost.CPU = 100_000 }, LimitUnclear, ""},
		{"slow writes that wait for no sync", disk, func(r *Result) { r.Config.Fsync = "interval=10ms" }, LimitUnclear, ""},
		{"large syncs without a baseline", disk, func(r *Result) { r.Cost.WALBytes, r.Limits = 1<<20, Limits{} }, LimitUnclear, ""},
		{"small syncs without a baseline", disk, func(r *Result) { r.Limits = Limits{} }, LimitDiskSync, "inflight"},
		{"a distant running cluster", far, func(r *Result) { r.Config.Rate, r.Config.Cluster = 100, "remote" }, LimitRoundTrip, ""},
		{"slow syncs", disk, nothing, LimitDiskSync, "inflight"},
		{"slow syncs at a fixed rate", disk, func(r *Result) { r.Config.Rate = 100 }, LimitDiskSync, "data-dir"},
		{"slow syncs, or waiting for a core", disk, func(r *Result) { r.Validity.Busy = true }, LimitUnclear, ""},
		{"slow writes without syncs", disk, func(r *Result) { r.Config.Fsync, r.Cost.Fsyncs = "never", 0 }, LimitUnclear, ""},
		{"large syncs", disk, func(r *Result) { r.Cost.WALBytes = 1 << 20 }, LimitDiskBandwidth, "data-dir"},
		{"large syncs of compressible values", disk, func(r *Result) { r.Cost.WALBytes, r.Config.ValueRatio = 1<<20, 0.2 },
			LimitDiskBandwidth, "compress"},
		{"large syncs that take as long as small ones", disk,
			func(r *Result) { r.Cost.WALBytes, r.Limits.FsyncP50 = 1<<20, 5*ms }, LimitDiskSync, "inflight"},
		{"a long round trip", far, shaped, LimitRoundTrip, "inflight"},
		{"a long round trip at a fixed rate", far, func(r *Result) { shaped(r); r.Config.Rate = 100 }, LimitRoundTrip, "link-rtt"},
		{"a full window", Breakdown{Mean: 400 * ms, Batch: 350 * ms, Quorum: 50 * ms}, shaped, LimitRoundTrip, "window"},
		{"a slow quorum on loopback", far, nothing, LimitUnclear, ""},
		{"a full link", far, func(r *Result) { shaped(r); r.Link = &Link{Utilization: 0.95} }, LimitLink, "link-bandwidth"},
		{"a half-full link", far, func(r *Result) { shaped(r); r.Link = &Link{Utilization: 0.5} }, LimitRoundTrip, "inflight"},
		{"a slow state machine", apply, nothing, LimitStateMachine, "groups"},
		{"a state machine that computes", apply, func(r *Result) { r.Cost.CPU = 350_000 }, LimitStateMachine, "groups"},
		{"the store on disk", apply, func(r *Result) { r.Config.Extra["store"] = "disk" }, LimitStateMachine, "store"},
		{"the nodes use all cores", disk, func(r *Result) { r.Cost.CPU = 350_000 }, LimitNodeCPU, "hosts"},
		{"the same without batching", fast, func(r *Result) { r.Cost.CPU, r.Cost.Messages = 350_000, 2 }, LimitNodeCPU, "inflight"},
		{"the same under a quota", fast, func(r *Result) { r.Env.CPUQuota = 0.9 }, LimitNodeCPU, "hosts"},
		{"busy nodes on other hosts", fast, func(r *Result) { r.Cost.CPU, r.Config.Cluster, r.Config.Procs = 350_000, "remote", 0 },
			LimitUnclear, ""},
		{"one node uses its share", fast, func(r *Result) { r.Config.Procs, r.Nodes[1].CPU = 1, 95e7 }, LimitNodeCPU, "procs"},
		{"the generator uses all cores", fast, func(r *Result) { r.GeneratorCores = 3 }, LimitGenerator, "hosts"},
		{"the same with a running cluster", fast, func(r *Result) { r.GeneratorCores, r.Config.Cluster = 4, "remote" },
			LimitGenerator, "load-hosts"},
		{"a generator process is saturated", fast, func(r *Result) { r.Validity.Add(reason.GeneratorCPU.New("x")) },
			LimitGenerator, "generators"},
		{"the generator falls behind", backlog, func(r *Result) {
			lagging(r)
			r.GeneratorCores = 1
			r.Validity.Add(reason.GeneratorLate.New("x"))
		}, LimitGenerator, "rate"},
		{"the same, and it fills the machine", backlog, func(r *Result) {
			lagging(r)
			r.GeneratorCores = 3
			r.Validity.Add(reason.GeneratorLate.New("x"))
		}, LimitGenerator, "rate"},
		{"an open loop reaches --inflight", backlog, lagging, LimitInflight, "inflight"},
		{"a backlog after an outage", backlog, func(r *Result) { lagging(r); r.Config.Inflight = 1000 }, LimitUnclear, ""},
		{"batches wait to fill", Breakdown{Mean: 6 * ms, Batch: 5 * ms, Disk: 500 * us},
			func(r *Result) { r.Config.BatchDelay = 5 * ms }, LimitInflight, "batch-delay"},
		{"mostly unexplained", Breakdown{Mean: 20 * ms, Disk: 6 * ms, Unexplained: 14 * ms}, nothing, LimitUnclear, ""},
		{"two equal stages", Breakdown{Mean: 10 * ms, Disk: 5 * ms, Apply: 5 * ms}, nothing, LimitUnclear, ""},
		{"reads over a long link", Breakdown{}, reads(55 * ms), LimitRoundTrip, "inflight"},
		{"reads that do not cross that link", Breakdown{}, reads(ms), LimitUnclear, ""},
		{"reads that mostly wait for something else", Breakdown{}, reads(200 * ms), LimitUnclear, ""},
		{"stale reads that happen to take a round trip", Breakdown{}, func(r *Result) {
			reads(55 * ms)(r)
			r.Config.Reads, r.Config.ReadMode = 1, "stale"
		}, LimitUnclear, ""},
		{"no stages", Breakdown{}, nothing, LimitUnclear, ""},
		{"no operations", fast, func(r *Result) { r.Throughput.Ops = 0 }, LimitUnclear, ""},
	} {
		r := idle(c.stages.Mean)
		r.Breakdown = c.stages
		c.change(r)
		r.Explain()
		if b := r.Bottleneck; b.Limit != c.limit || b.Setting != c.setting {
			t.Errorf("%s: got %+v, want %s and --%s", c.name, b, c.limit, c.setting)
		}
	}
}

// TestLateGeneratorAdvice checks that the advice for a late generator fits the evidence. A generator that was mostly
// idle does not need more CPU time or a lower rate.
func TestLateGeneratorAdvice(t *testing.T) {
	for want, change := range map[string]func(*Result){
		"the hypervisor took 7% of the CPU time": func(r *Result) { r.Env.StealNanos = 28e7 },
		"its timers fired late":                  func(r *Result) { r.Env.StealNanos = 1e7 },
		"it had to wait for a core":              func(r *Result) { r.Env.OthersNanos = 3e9 },
		"other machines with --hosts":            func(r *Result) { r.Env.OthersNanos = 3e9 },
		"--cluster process and --hosts":          func(r *Result) { r.Env.OthersNanos, r.Config.Cluster = 3e9, "inproc" },
		"with --load-hosts":                      func(r *Result) { r.Env.OthersNanos, r.Config.Extra["hosts"] = 3e9, "a" },
		"it used 0.95 cores; lower --rate":       func(r *Result) { r.GeneratorCores = 0.95 },
		"the cause is unclear":                   func(r *Result) { r.GeneratorCores = 0 },
	} {
		r := idle(ms)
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
		if got := r.Validity.Reasons[0]; strings.Contains(got, "still hold") != holds || !strings.Contains(got, "timers") {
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
