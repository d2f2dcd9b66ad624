package result

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
)

// TestCauses checks that the reasons that the load generator gives have the right cause, with their codes and, as in
// an old record, without. A wrong cause would turn a regression into an inconclusive comparison.
func TestCauses(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*load.Result)
		cause    Cause
		affected string
	}{
		"silent":  {func(l *load.Result) { l.Response.Reset() }, BySystem, ""},
		"unsent":  {func(l *load.Result) { l.Unsent = 1 }, BySystem, ""},
		"backlog": {func(l *load.Result) { l.BacklogPeak = 1 }, BySystem, ""},
		"behind":  {func(l *load.Result) { l.BacklogEnd = 900 }, BySystem, ""},
		"refused": {func(l *load.Result) { l.Refused = 1 }, BySystem, ""},
		"clamped": {func(l *load.Result) { l.OutOfRange = 1 }, BySetup, ""},
		"late": {func(l *load.Result) { l.OwnLag.RecordValue(int64(time.Second)) }, ByMachine,
			"affected: latencies; not affected: throughput, CPU time, exact counts, safety verdict"},
	} {
		l := &load.Result{Config: load.Config{Rate: 1000}, Response: load.NewHistogram(), Service: load.NewHistogram(),
			OwnLag: load.NewHistogram(), Ledger: load.NewLedger(load.Null, load.Values{}, 0)}
		l.Response.RecordValues(1e6, 1000)
		c.change(l)
		var coded, old Validity
		reasons, _ := l.Assess(load.Limits{})
		coded.Add(reasons...)
		old.Reasons = coded.Reasons // an old record has only the texts
		for _, v := range []Validity{coded, old} {
			if v.Reason(c.cause) == "" || v.Affected() != c.affected {
				t.Errorf("%s: %q %q: %q", name, v.Codes, v.Reasons, v.Affected())
			}
		}
	}
}

// TestCodesDecide checks that the words of a saved reason matter only if it has no code. A node's last output, which a
// reason may quote, could otherwise turn its crash into a disturbance that --allow-disturbed accepts.
func TestCodesDecide(t *testing.T) {
	const busy = "node 2 exited: the machine was busy"
	for _, c := range []struct {
		Validity
		want Cause
	}{
		{Validity{Reasons: []string{busy}, Codes: []reason.Code{reason.HostLost}}, BySetup},
		{Validity{Reasons: []string{busy}, Codes: []reason.Code{reason.NodeExited}}, BySystem},
		{Validity{Reasons: []string{"reworded"}, Codes: []reason.Code{reason.GeneratorLate}}, ByMachine},
		{Validity{Reasons: []string{busy}, Codes: []reason.Code{"of_a_later_release"}}, BySetup},
		{Validity{Reasons: []string{busy}}, ByMachine},
		{Validity{Reasons: []string{busy}, Codes: []reason.Code{reason.Backlog, reason.MachineBusy}}, ByMachine},
	} {
		var v Validity
		text, _ := json.Marshal(c.Validity)
		if err := json.Unmarshal(text, &v); err != nil || v.Reason(c.want) == "" || v.Disturbed() != (c.want == ByMachine) {
			t.Errorf("%s does not have the cause %q (%v)", text, c.want, err)
		}
	}
}

// TestObjectivesNeedData checks that any percentile can be an objective, and that no objective is met without a
// measurement.
func TestObjectivesNeedData(t *testing.T) {
	h := load.NewHistogram()
	for ms := range int64(1000) {
		h.RecordValue((ms + 1) * 1e6)
	}
	r := &Result{Latency: Latencies{Response: FromHistogram(h)}, Histograms: &Histograms{Response: NewHistogram(h)},
		Throughput: Throughput{LongestGap: 3e9}}
	check := func(text string, met bool, shown string) {
		t.Helper()
		s, err := ParseSLO(text)
		if err != nil {
			t.Fatal(err)
		}
		if r.Check([]SLO{s}) != met || !strings.Contains(r.SLOs[0].Shown(), shown) {
			t.Errorf("%s: %+v, measured %s", text, r.SLOs[0], r.SLOs[0].Shown())
		}
	}
	check("p95<960ms", true, "950 ms")
	check("p95<940ms", false, "950 ms")
	check("p99.9<990ms", false, "999 ms")
	check("p999<2s", true, "999 ms")
	check("p99.99<1h", false, "needs 10,000 operations")
	r.Latency.Response.Count = 100
	check("p99<1h", true, "ms")
	check("p100<1h", true, "s")
	check("p99.5<1h", false, "needs 200 operations")
	check("p99.9<1h", false, "needs 1,000 operations")
	r.Latency.Response.Count = 99
	check("p99<1h", false, "needs 100 operations")
	r.Latency.Response.Count = 1000
	check("unavailable<1s", false, "3.00 s")
	check("unavailable<4s", true, "3.00 s")
	check("recovered<1h", false, "no fault")
	r.Faults = []Fault{{Unavailable: 1e6}}
	check("unavailable<1s", false, "3.00 s")
	check("recovered<1h", false, "before a fault")
	r.Faults, r.Histograms, r.Throughput = nil, nil, Throughput{}
	check("unavailable<1h", false, "nothing")
	check("p95<1h", false, "no histogram")
	for _, name := range []string{"p0", "p101", "p9999", "p99.", "p1e1", "p-5"} {
		if _, err := ParseSLO(name + "<1s"); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

// TestExcuses checks that a late generator excuses only a missed latency, and how many samples each objective needs.
func TestExcuses(t *testing.T) {
	for text, want := range map[string]bool{"mean<1us": true, "cost_per_op.cpu_ns<1ns": false, "ops_per_s>1e9": false,
		"reads.p99<1s": false, "p99.99<1s": false} {
		slo, err := ParseSLO(text)
		if err != nil {
			t.Fatal(err)
		}
		r := idle(ms)
		r.Latency.Response.Count = 1000
		r.Validity.Add(reason.GeneratorLate.New("late"))
		if r.Check([]SLO{slo}) || r.Excuses(r.SLOs[0]) != want || (SamplesFor(r.SLOs, 0) == 1e4) != (text == "p99.99<1s") {
			t.Errorf("%+v: want excused = %v; it needs %v samples", r.SLOs[0], want, SamplesFor(r.SLOs, 0))
		}
	}
}

// A run that mostly reads needs more operations to measure a percentile of its writes.
func TestSamplesForRareWrites(t *testing.T) {
	slo, err := ParseSLO("writes.p99.99<1s")
	if n := SamplesFor([]SLO{slo}, 0.75); err != nil || n != 4e4 {
		t.Errorf("%v operations, %v", n, err)
	}
}
