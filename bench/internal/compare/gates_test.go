package compare

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// costly returns sets in which B needs three times the log bytes and twice the CPU time.
func costly() Sets {
	s := drifting(5, 10, 0)
	for _, r := range slices.Concat(s.B, s.LockB) {
		r.Cost.WALBytes *= 3
		r.Cost.CPU *= 2
	}
	for _, r := range s.B {
		r.Cost.Allocs *= 100 // varies too much to be a gate
	}
	return s
}

// TestThresholds checks that a figure's own threshold decides for that figure, and never switches off another gate.
func TestThresholds(t *testing.T) {
	type limits = map[string]float64
	all := math.Inf(1)
	for _, c := range []struct {
		gates           []string
		thresholds      limits
		worse, accepted string
	}{
		{nil, nil, "log bytes,cpu", ""},
		{[]string{"p99"}, nil, "log bytes", ""},
		{nil, limits{"wal_bytes": all}, "cpu", "log bytes"},
		{nil, limits{"wal_bytes": all, "cpu": all, Occupancy: 0.5}, "", "log bytes,cpu"},
		{nil, limits{"wal_bytes": 2.1, "cpu": 1.5}, "", "log bytes,cpu,wal_bytes"},
		{nil, limits{"wal_bytes": 1.9, "cpu": 1.5}, "log bytes,wal_bytes", "cpu"},
		{[]string{"p99"}, limits{"wal_bytes": all, "cpu": 0.5}, "cpu", "log bytes"},
	} {
		r := Evaluate(costly(), Options{Threshold: 0.03, Gates: c.gates, Thresholds: c.thresholds})
		var worse []string
		for _, m := range r.Metrics {
			if m.Gate && m.Verdict == Worse {
				worse = appendNew(worse, m.Name)
			}
		}
		if strings.Join(worse, ",") != c.worse || strings.Join(r.accepted(), ",") != c.accepted {
			t.Errorf("%v: worse %q, accepted %q", c, worse, r.accepted())
		}
		if _, err := json.Marshal(r); err != nil || (r.Verdict == OK) != (c.worse == "") {
			t.Errorf("%v: %s, %v", c, r.Verdict, err)
		}
	}
	strict := Options{Threshold: 0.5, Thresholds: limits{throughput: 0.01}}
	if r := Evaluate(drifting(5, 10, 0.2), strict); len(r.Reasons) != 1 || !strings.HasSuffix(r.Reasons[0], "beyond 1%") {
		t.Errorf("with a stricter threshold for one figure: %q", r.Reasons)
	}
}

// TestShortReport checks that the short report says what was compared, and loses no reason for the verdict.
func TestShortReport(t *testing.T) {
	s := costly()
	for i, r := range []*result.Result{s.A[0], s.B[0]} {
		r.Config = result.Config{Nodes: 1 + 2*i, Clients: 4, Inflight: 64, ValueSize: "16"}
		r.Env.Cores = 8
	}
	r := Evaluate(s, DefaultOptions())
	r.reason("B crashed")
	var text strings.Builder
	if err := r.Page().Text(&text); err != nil || len(r.Page().Parts) != 1 || strings.Count(text.String(), "\n") > 30 {
		t.Errorf("want one table on one screen: %v\n%s", err, &text)
	}
	for _, want := range []string{"worse in log bytes, cpu\n", "B crashed", "nodes 1 → 3", "4 clients x 64", "8 cores",
		"log bytes, under load", "--gate: wal_bytes=any,allocs=any\n"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}
}
