package result

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
)

// haltingLoad returns 10 s of an open loop whose generator stops for length in each period.
func haltingLoad(length, period time.Duration) *load.Result {
	const service = 300 * us
	h := load.NewHistogram
	l := &load.Result{Config: load.Config{Rate: 1000}, Window: 10 * time.Second, Ops: 10_000, OpsPerSecond: 1000,
		Response: h(), Service: h(), Lag: h(), Reads: h(), Writes: h(), OwnLag: h(),
		Ledger: load.NewLedger(load.Null, load.Values{}, 0)}
	for due := time.Duration(0); due < l.Window; due += time.Millisecond {
		lag := int64(max(length-due%period, 0))
		l.OwnLag.RecordValue(lag)
		l.Lag.RecordValue(lag)
		l.Service.RecordValue(service)
		l.Response.RecordValue(lag + service)
	}
	return l
}

// TestMachinePauses checks that pauses excuse only as much of the generator's delay as they cause, that long ones still
// invalidate a run, and that nothing is subtracted from the latencies.
func TestMachinePauses(t *testing.T) {
	const milli = time.Millisecond
	for name, c := range map[string]struct {
		halt, period, pause time.Duration
		pauses              int
		code                reason.Code
		tail, words         string
	}{
		"a quota":        {8 * milli, 100 * milli, 7 * milli, 100, "", LimitMachinePauses, "about 6.3"},
		"none seen":      {8 * milli, 100 * milli, 0, 0, reason.GeneratorLate, LimitGenerator, ""},
		"too short":      {30 * milli, 100 * milli, 5 * milli, 100, reason.GeneratorLate, LimitGenerator, "under a third"},
		"too few":        {8 * milli, 100 * milli, 8 * milli, 5, reason.GeneratorLate, LimitGenerator, "ms of p99.9"},
		"a longer stall": {3 * time.Second, time.Hour, 101 * milli, 1, reason.GeneratorLate, LimitGenerator, "under a third"},
		"a long halt":    {2 * time.Second, time.Hour, 2 * time.Second, 1, reason.MachinePaused, LimitMachinePauses, "of p90"},
	} {
		l := haltingLoad(c.halt, c.period)
		l.Pauses = slices.Repeat([]time.Duration{c.pause}, c.pauses)
		r := New(l, load.Limits{})
		r.Breakdown = Breakdown{Mean: r.Latency.Response.Mean, Client: r.Latency.Lag.Mean}
		r.Explain()
		if r.Bottleneck.Limit != c.tail {
			t.Errorf("%s: %s", name, r.Bottleneck.Text)
		}
		want := slices.DeleteFunc([]reason.Code{c.code}, func(c reason.Code) bool { return c == "" })
		if !slices.Equal(r.Validity.Codes, want) || r.Tail.Limit != c.tail || !strings.Contains(r.pauseWords(), c.words) {
			t.Errorf("%s: %v\n%s\n%s", name, r.Validity.Reasons, r.Tail.Text, r.pauseWords())
		}
		if r.Latency.Response.Max < int64(c.halt) {
			t.Errorf("%s: the latencies lack the pauses: %+v", name, r.Latency.Response)
		}
	}
}

// TestPausesExplainNoLostOperation checks that a pause neither accounts for nor excuses a percentile without an answer.
func TestPausesExplainNoLostOperation(t *testing.T) {
	l := haltingLoad(300*time.Millisecond, time.Hour)
	l.Pauses = []time.Duration{300 * time.Millisecond}
	l.Unknown = 500
	r := New(l, load.Limits{})
	slo, err := ParseSLO("p99<1s")
	if err != nil || r.Check([]SLO{slo}) || r.Excuses(r.SLOs[0]) {
		t.Errorf("%+v, %v", r.SLOs, err)
	}
	if words := r.pauseWords() + strings.Join(r.Validity.Notes, "\n"); strings.Contains(words, "of p99") {
		t.Error(words)
	}
}

// TestPausesInClosedLoop checks that a pause delays only the operations in flight, because no others become due.
func TestPausesInClosedLoop(t *testing.T) {
	l := haltingLoad(0, time.Hour)
	l.Config = load.Config{Clients: 2, Inflight: 2}
	l.Pauses = slices.Repeat([]time.Duration{50 * time.Millisecond}, 30)
	if p := New(l, load.Limits{}).Pauses; p.DelayP90 != 0 || p.DelayP99 != 50*ms || p.Total != 1500*ms {
		t.Errorf("%+v", p)
	}
}

// TestPausesInP99 checks that a run without a witness is not taken for one without pauses.
func TestPausesInP99(t *testing.T) {
	metric, err := ParseMetric("pause_p99")
	if err != nil {
		t.Fatal(err)
	}
	l := haltingLoad(8*time.Millisecond, 100*time.Millisecond)
	if v, ok := metric.Of(New(l, load.Limits{})); ok {
		t.Errorf("got %v without a witness", v)
	}
	l.Pauses = []time.Duration{}
	if v, ok := metric.Of(New(l, load.Limits{})); !ok || v != 0 {
		t.Errorf("got %v, %v without pauses", v, ok)
	}
	l.Pauses = slices.Repeat([]time.Duration{7 * time.Millisecond}, 100)
	if v, _ := metric.Of(New(l, load.Limits{})); v < 6e6 || v > 7e6 {
		t.Errorf("pauses of 7 ms in every 100 ms account for %v ns of p99", v)
	}
}

// TestPausesAreStatedOnce checks that neither the tail nor a note repeats the headline's estimate.
func TestPausesAreStatedOnce(t *testing.T) {
	l := haltingLoad(8*time.Millisecond, 100*time.Millisecond)
	l.Pauses = slices.Repeat([]time.Duration{7 * time.Millisecond}, 100)
	r := New(l, load.Limits{})
	r.Explain()
	var page strings.Builder
	if err := r.Page().Text(&page); err != nil || strings.Count(page.String(), "pause") != 1 {
		t.Errorf("%v\n%s", err, &page)
	}
}
