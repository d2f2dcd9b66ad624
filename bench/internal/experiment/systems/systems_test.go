package systems

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

const ms = int64(time.Millisecond)

// TestOutageOf checks that an outage is not hidden by a write that slipped through, however short it is, and
// that waiting for the repair never passes for a failover.
func TestOutageOf(t *testing.T) {
	for name, c := range map[string]struct {
		kind                          string
		unavailable, gapAt, gap, want int64
	}{
		"failover":                   {"kill", 20 * ms, 995 * ms, 25 * ms, 20 * ms},
		"a short, later silence":     {stallDisk, 9 * ms, 1600 * ms, 120 * ms, 120 * ms},
		"a hiccup at the repair":     {stallDisk, 9 * ms, 5990 * ms, 30 * ms, 30 * ms},
		"a write slipped through":    {"partition", 2 * ms, 1010 * ms, 300 * ms, 300 * ms},
		"the stall strikes later":    {stallDisk, 2 * ms, 3000 * ms, 900 * ms, 900 * ms},
		"until the repair":           {"pause", 5010 * ms, 1000 * ms, 5010 * ms, result.Never},
		"later, until the repair":    {stallDisk, 2 * ms, 3000 * ms, 3010 * ms, result.Never},
		"a silence after the repair": {"pause", 20 * ms, 6100 * ms, 900 * ms, 20 * ms},
		"never":                      {"kill", result.Never, 1000 * ms, 6000 * ms, result.Never},
		"open at the end":            {powerLoss, 2 * ms, 1010 * ms, 5990 * ms, result.Never},
		"from power-on":              {powerLoss, 5400 * ms, 1000 * ms, 5400 * ms, 4400 * ms},
	} {
		run := &result.Result{Throughput: result.Throughput{Window: 7000 * ms}, Faults: []result.Fault{{Kind: c.kind,
			At: 1000 * ms, Healed: 6000 * ms, Unavailable: c.unavailable, GapAt: c.gapAt, LongestGap: c.gap}}}
		if got := outageOf(run); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// TestWhenRecovered checks that a run does not end while its fault may still cause an outage. Each character is half a
// second from the start of the fault, with or without acknowledgements, or with some writes that fail (f) or hang (h).
func TestWhenRecovered(t *testing.T) {
	for _, c := range []struct {
		fault, writes string
		want          bool
	}{
		{"kill", "++++", true}, {"kill", "+++-+++", false}, {"kill", "---++++", true},
		{"kill", "--ffffffff", false}, {"kill", "--hhhhhhhh", false}, {"kill", "--ff++++", true},
		{stallDisk, "++++++++", false}, {stallDisk, "+-++++", false}, {stallDisk, "+--++++", true},
	} {
		stopped := false
		progress := (&Plan{Rate: 200}).whenRecovered(c.fault, func() { stopped = true })
		progress(load.Interval{Length: int64(faultAt), Ops: 1})
		for i, w := range c.writes {
			progress(load.Interval{Start: int64(faultAt) + int64(i)*500*ms, Length: 500 * ms,
				Ops: map[bool]uint64{true: 1}[w != '-'], Unknown: map[rune]uint64{'f': 1}[w],
				Outstanding: map[rune]int{'h': 150}[w]})
		}
		if stopped != c.want {
			t.Errorf("%s, %s: stopped is %t", c.fault, c.writes, stopped)
		}
	}
}

// TestSameWindow measures made-up systems whose writes fail for different times. Each run must last until the window is
// over, however early the system recovers, and nothing after the window may count.
func TestSameWindow(t *testing.T) {
	failFor := map[string]int64{"quick": 500 * ms, "slow": 2000 * ms, "dropping": 2000 * ms, "stuck": 9000 * ms}
	p := &Plan{Systems: []string{"quick", "slow", "dropping", "stuck"}, Rounds: 1, Faults: []string{"kill"}, Rate: 100,
		Down: 20 * time.Second, Window: windowMax, Parallel: 1}
	lab := experiment.NewLab(bench.DefaultConfig(), t.Logf)
	lab.Bench = func(_ context.Context, c bench.Config) (*result.Result, error) {
		const at = 1300 * ms // later than planned
		r := &result.Result{Faults: []result.Fault{{Kind: "kill", At: at, Healed: result.Never, Outage: failFor[c.System],
			OutageAt: at, RateBefore: 100}}}
		for start := int64(0); start < int64(c.Load.Duration); start += 100 * ms {
			v := result.Interval{Start: start, Length: 100 * ms}
			switch {
			case start < at || start >= at+failFor[c.System]:
				v.Ops = 10
			case c.System == "dropping":
				r.Throughput.Expired += 10
			default:
				v.Unknown = 10
			}
			r.Intervals = append(r.Intervals, v)
			c.Progress(load.Interval{Start: v.Start, Length: v.Length, Ops: v.Ops, Unknown: v.Unknown})
			select {
			case <-c.Enough:
				return r, nil
			default:
			}
		}
		return nil, errors.New("the run did not end early")
	}
	m := &measurement{Plan: p, lab: lab, stopping: t.Context(), record: &Record{Plan: *p}}
	m.outages(t.Context())
	for i, want := range []string{"10%", "40%", "40%", "100%"} {
		o := m.record.Outages[i]
		if got := m.record.FormatFailed(o.System, "kill"); o.Ended != 500 || got != want+" failed in the first 5 s" {
			t.Errorf("got %q, want %s: %+v", got, want, o)
		}
	}
	short := m.record.Outages[0]
	short.Ended, short.Failed = 0, 0 // the run ended before the window did
	m.record.Outages = append(m.record.Outages, short)
	if got := m.record.FormatFailed("quick", "kill"); got != "10% failed in the first 5 s (counted in 1 of 2 rounds)" {
		t.Errorf("with a round that has no share: %q", got)
	}
}

// TestSameConditions checks that every system's client gives up on a write after the same time in each outage run, and
// that every run is marked if a host is busy.
func TestSameConditions(t *testing.T) {
	p := &Plan{Faults: Faults, ElectionTimeout: time.Second, Down: time.Second, RequestTimeout: 700 * time.Millisecond}
	for _, system := range []string{Own, "etcd", "nats", jvm} {
		all, err := p.configs(bench.DefaultConfig(), system)
		if err != nil || len(all) < len(Faults) {
			t.Fatal(system, len(all), err)
		}
		for _, c := range all {
			if c.Load.Patience != p.RequestTimeout || !c.QuietHosts {
				t.Errorf("%s, %v: timeout %s, quiet hosts %t", system, c.Faults, c.Load.Patience, c.QuietHosts)
			}
		}
	}
}

// TestBadRunsAreShown measures made-up systems that fail in different ways. None may stop the others, disappear from
// the report, or get a time that it did not earn. The report must also survive its JSON form.
func TestBadRunsAreShown(t *testing.T) {
	p := &Plan{Systems: []string{"good", "stuck", "unsafe", "broken"}, Rounds: 2, Faults: []string{"kill"}, Rate: 100,
		Down: 5 * time.Second, Parallel: 1}
	lab := experiment.NewLab(bench.DefaultConfig(), func(string, ...any) {})
	var order []string
	lab.Bench = func(_ context.Context, c bench.Config) (*result.Result, error) {
		order = append(order, c.System)
		r := &result.Result{Safety: result.Safety{Verdict: result.OK, Acked: 10}, System: &result.System{Name: c.System},
			Faults: []result.Fault{{Kind: "kill", At: 1000 * ms, Healed: 6000 * ms, Unavailable: 20 * ms,
				RateBefore: 100}}}
		switch {
		case c.System == "stuck":
			r.Faults[0].Unavailable = 5123 * ms
		case c.System == "unsafe" && len(order) < 4:
			r.Safety.Verdict, r.Safety.Lost = result.Violated, 3
		case c.System == "broken":
			return nil, errors.New("node 2 did not start")
		}
		return r, nil
	}
	m := &measurement{Plan: p, lab: lab, stopping: t.Context(), record: &Record{
		Head: experiment.Head{SchemaVersion: schemaVersion, Kind: Kind}, Plan: *p, Systems: map[string]*result.System{}}}
	m.outages(t.Context())
	if want := strings.Fields("good stuck unsafe broken broken unsafe stuck good"); !slices.Equal(order, want) {
		t.Errorf("the order is %q", order)
	}
	text, _ := json.Marshal(m.record)
	r, err := Decode(text)
	if err != nil {
		t.Fatal(err)
	}
	for system, want := range map[string]string{"good": "20.0 ms", "stuck": "no failover within 5 s",
		"unsafe": "UNSAFE in 1 of 2", "broken": "FAILED"} {
		if got := r.FormatOutage(system, "kill"); got != want {
			t.Errorf("%s: got %q, want %q", system, got, want)
		}
	}
	var page strings.Builder
	if err := r.Page().Text(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"VIOLATED: unsafe, kill, round 1", "3 lost", "round 2: node 2 did not start",
		"of 8 runs: 1 VIOLATED, 5 ok, 2 unchecked"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("%q is missing from:\n%s", want, &page)
		}
	}
	if verdict, _ := r.Outcome(); verdict != result.Violated {
		t.Errorf("the verdict is %s", verdict)
	}
}

// TestVariantsStayApart checks that the variants do not count toward the plain load's figures.
func TestVariantsStayApart(t *testing.T) {
	r := &Record{Plan: Plan{Systems: []string{Own, "etcd"}, Outstanding: []int{Callers}, Variants: Variants,
		Store: "disk", OwnClients: true}}
	at := func(variant string, rate float64) []Point {
		return []Point{{Load: Load{Callers, variant}, OpsPerSec: rate}}
	}
	for round, rate := range []float64{100, 900, 300} {
		r.Curves = append(r.Curves, Curve{Trial: Trial{System: "etcd", Round: round}, Points: at("", rate)},
			Curve{Trial: Trial{System: Own, Round: round}, Points: at("", 4*rate), Variants: at(Packed, 1e5)},
			Curve{Trial: Trial{System: Own, Round: round}, InMemory: true, Variants: at(Memory, 1e6)})
	}
	if rate, _, _ := r.Latency(Own, Load{Outstanding: Callers}); rate.Median != 1200 || rate.Runs != 3 {
		t.Errorf("%+v", rate)
	}
	if rate, _, _ := r.Latency(Own, Load{Callers, Memory}); rate.Median != 1e6 {
		t.Errorf("in memory: %+v", rate)
	}
	if text := fmt.Sprint(r.Unfair()); strings.Contains(text, "map in memory") || strings.Contains(text, "NATS syncs") {
		t.Errorf("this is not true of the record: %s", text)
	}
}

// TestUnfairNamesTheAdapters checks that the report admits what the adapters change to the other systems' disadvantage.
func TestUnfairNamesTheAdapters(t *testing.T) {
	r := &Record{Plan: Plan{Systems: []string{Own, "nats"}, Faults: []string{"kill"}}}
	text := fmt.Sprint(r.Unfair()[0])
	for _, want := range []string{"NATS's two retries", "a prefix"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in %s", want, text)
		}
	}
}

// TestEqualTimeouts checks that each system gets the timeout in the run that claims it, and in no other.
func TestEqualTimeouts(t *testing.T) {
	p := &Plan{Faults: []string{"pause"}, ElectionTimeout: 2 * time.Second, Down: time.Second, Store: "disk",
		Options: map[string]map[string]string{"etcd": {"fsync": "never"}}}
	for system, want := range map[string]string{Own: "disk0s disk2s ", "etcd": "0s 0s2s ", "nats": "0s "} {
		all, err := p.configs(bench.DefaultConfig(), system)
		got := ""
		for _, c := range all {
			got += c.Engine.Store + c.Engine.ElectionTimeout.String() + c.SystemOptions["election-timeout"] + " "
		}
		if err != nil || got != want {
			t.Errorf("%s: got %q, want %q; error %v", system, got, want, err)
		}
	}
}

// TestWorstSecond checks that a stall is found wherever it lies, and that the drain does not count as one.
func TestWorstSecond(t *testing.T) {
	run := &result.Result{Throughput: result.Throughput{Window: 3000 * ms, OpsPerSec: 150}}
	for i, ops := range []uint64{100, 10, 20, 100, 120, 100, 1, 0} {
		run.Intervals = append(run.Intervals, result.Interval{Start: int64(i) * 500 * ms, Length: 500 * ms, Ops: ops})
	}
	if got := worstSecond(run); got != 30 {
		t.Errorf("got %v operations/s, want 30", got)
	}
}

// TestInvalidRoundsAreCounted checks that the note on a figure's invalid rounds includes those that were disturbed.
func TestInvalidRoundsAreCounted(t *testing.T) {
	busy := Point{Invalid: "busy", Code: reason.MachineBusy}
	failed := Point{Invalid: "5 operations failed", Code: reason.OperationsFailed}
	r := &Record{Curves: []Curve{
		{Trial: Trial{System: "etcd"}, Points: []Point{busy}},
		{Trial: Trial{System: "nats"}, Points: []Point{busy}},
		{Trial: Trial{System: "nats"}, Points: []Point{failed}},
	}}
	var p render.Page
	r.sayFlaws(&p)
	const want = "invalid in 2 of the rounds: 1 disturbed by the machine, 1 for another reason (the first: 5 operations failed"
	if got := fmt.Sprint(p.Lines); !strings.Contains(got, want) {
		t.Errorf("want %q in %s", want, got)
	}
}
