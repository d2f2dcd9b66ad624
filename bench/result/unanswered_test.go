package result

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/load"
)

// answered returns a run whose n acknowledged operations took 1, 2, ... n nanoseconds.
func answered(n int64) *Result {
	h := load.NewHistogram()
	for i := range n {
		_ = h.RecordValue(i + 1)
	}
	return &Result{Latency: Latencies{Response: FromHistogram(h), Service: FromHistogram(h)},
		Histograms: &Histograms{Response: NewHistogram(h)}}
}

// TestUnansweredRankLast checks that no way of losing an operation improves a percentile, and that a failure counts
// only against its own kind.
func TestUnansweredRankLast(t *testing.T) {
	for _, c := range []struct {
		acked  int64
		lost   Throughput
		reads  float64
		metric string
		want   int64
	}{
		{750, Throughput{}, 0, "p50", 375},
		{750, Throughput{Failed: 250}, 0, "p50", 500},
		{750, Throughput{Unknown: 250}, 0, "p75", 750},
		{750, Throughput{Unsent: 250}, 0, "p76", NoAnswer},
		{750, Throughput{Expired: 250}, 0, "writes.p90", NoAnswer},
		{750, Throughput{Expired: 250}, 0, "service.p50", 375},
		{750, Throughput{Failed: 250}, 0, "count", 750},
		{999, Throughput{Failed: 1}, 0, "p99.9", 999},
		{999, Throughput{Failed: 1}, 0, "max", NoAnswer},
		{999, Throughput{Failed: 1}, 0, "mean", NoAnswer},
		{0, Throughput{Failed: 1}, 0, "p1", NoAnswer},
		{750, Throughput{Failed: 250, FailedWrites: 250}, 0.75, "reads.max", 750},
		{750, Throughput{Failed: 250, FailedWrites: 250}, 0.75, "writes.p50", NoAnswer},
		{750, Throughput{Unsent: 500}, 0.5, "reads.p50", 500},
		{750, Throughput{Failed: 100, Unsent: 150}, 0, "faults.writes.during.response_ns.p50", 500},
		{750, Throughput{Failed: 250}, 0, "faults.writes.during.response_ns.count", 750},
		{750, Throughput{Failed: 250}, 0, "classes.response_ns.p90", NoAnswer},
	} {
		r := answered(c.acked)
		r.Throughput = c.lost
		l, h := r.Latency.Response, r.Histograms.Response
		if r.Config.Reads = c.reads; c.reads > 0 {
			r.Latency.Reads = &l
			r.Histograms.Reads = h
		}
		during := Phase{Response: l, Histogram: h, Failed: c.lost.Failed, Unsent: c.lost.Unsent}
		r.Faults = []Fault{{Writes: &Phases{During: during}}}
		r.Classes = []Class{{Response: l, Histogram: h, Failed: c.lost.Failed}}
		m, err := ParseMetric(c.metric)
		if got, ok := m.Of(r); err != nil || !ok || got != float64(c.want) {
			t.Errorf("%s with %+v: got %v, %t, %v; want %d", c.metric, c.lost, got, ok, err, c.want)
		}
	}
}

// TestReportShowsUnanswered checks that the headline, the objective and the histogram agree about lost operations.
func TestReportShowsUnanswered(t *testing.T) {
	r := answered(750)
	r.Throughput.Unknown = 250
	slo, _ := ParseSLO("p95<950ms")
	r.Check([]SLO{slo})
	var b strings.Builder
	if err := r.Page().Text(&b, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"p50 500 ns, p99 no answer", "MISSED: p95<950ms, measured no answer", "no answer 250 100% ■"} {
		if !strings.Contains(strings.Join(strings.Fields(b.String()), " "), want) {
			t.Errorf("the report lacks %q:\n%s", want, &b)
		}
	}
}

// TestTimeoutsPointToTheFault checks that a fault is the limit even if none of its victims was answered.
func TestTimeoutsPointToTheFault(t *testing.T) {
	r := answered(500)
	r.Throughput = Throughput{Ops: 500, Unknown: 500}
	r.Faults = []Fault{{Kind: "pause", Writes: &Phases{During: Phase{Failed: 500}}}}
	r.Explain()
	if r.Bottleneck.Limit != LimitFault || r.Tail.Limit != LimitFault {
		t.Errorf("limit %+v, tail %+v", r.Bottleneck, r.Tail)
	}
}

// TestErrorRate checks that no kind of unanswered operation passes the error rate, and that a bound on the failed ones
// does not hide the others.
func TestErrorRate(t *testing.T) {
	for _, c := range []struct {
		outcomes    Throughput
		slo         string
		met, caveat bool
	}{
		{Throughput{Failed: 5, Unknown: 5, Unsent: 5, Expired: 5}, "unanswered<2%", false, false},
		{Throughput{Failed: 5, Unknown: 5, Unsent: 5, Expired: 5}, "unanswered<=2%", true, false},
		{Throughput{Unknown: 20}, "unanswered<20", false, false},
		{Throughput{Unknown: 20}, "failed<1%", false, true},
		{Throughput{Expired: 20}, "throughput.failed <= 0", false, true},
		{Throughput{Unknown: 20}, "failed<3%", true, false},
		{Throughput{Unknown: 20, Failed: 20}, "failed<1%", false, false},
	} {
		r := &Result{Throughput: c.outcomes}
		r.Throughput.Ops = 900 // the others were acknowledged after the window
		r.Latency.Response.Count = 980
		slo, err := ParseSLO(c.slo)
		if err != nil || r.Check([]SLO{slo}) != c.met || strings.Contains(r.SLOs[0].Shown(), "with unknown outcomes") != c.caveat {
			t.Errorf("%+v: got %+v, %v", c, r.SLOs, err)
		}
	}
}

// TestLateTimeoutsOfOldRecord checks that writes count against their fault even if they timed out after it.
func TestLateTimeoutsOfOldRecord(t *testing.T) {
	var r Result
	err := r.UnmarshalJSON([]byte(`{"faults": [{"ended_during": 1, "reads": {"during": {"response_ns": {"count": 69}}},
		"writes": {"during": {"failed": 130, "response_ns": {"count": 1}}}}]}`))
	if share, _ := failedDuring(&r); err != nil || share != 0.65 {
		t.Errorf("got %v, %v", share, err)
	}
}
