package result

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/reason"
)

// TestContradictions edits one figure at a time in a consistent record. Each edit must make the run invalid.
func TestContradictions(t *testing.T) {
	const second = int64(1e9)
	record := func() *Result { // 100 operations per second, except from 2 s to 5 s
		r := &Result{Throughput: Throughput{Ops: 690, Drained: 10, Window: 10 * second, LongestGap: 3 * second,
			GapAt: 2 * second}, Faults: []Fault{{Kind: "kill", At: 2 * second, Healed: 8 * second, OutageAt: 2 * second,
			Outage: 3 * second, Unavailable: 3 * second, LongestGap: 3 * second, GapAt: 2 * second}}}
		for i := range int64(10) {
			r.Intervals = append(r.Intervals, Interval{Start: i * second, Length: second})
			if i < 2 || i >= 5 {
				r.Intervals[i].Ops = 100
			}
		}
		return r
	}
	if all := record().Contradictions(); all != nil {
		t.Fatal(all)
	}
	for want, edit := range map[string]func(*Result){
		"intervals hold 700":      func(r *Result) { r.Throughput.Ops++ },
		"without an operation":    func(r *Result) { r.Throughput.LongestGap = second },
		"during the longest gap":  func(r *Result) { r.Throughput.LongestGap = 6 * second },
		"longer than the longest": func(r *Result) { r.Faults[0].Outage++ },
		"during the outage":       func(r *Result) { r.Faults[0].Outage = Never },
	} {
		r := record()
		edit(r)
		if all := r.Contradictions(); len(all) != 1 || all[0].Code != reason.Inconsistent ||
			!strings.Contains(all[0].Text, want) {
			t.Errorf("want %q, got %v", want, all)
		}
	}
}

// TestOutageOfOldRecord checks that a record without Fault.Outage gives the same outage as far as it can, and that its
// empty intervals are no outage if only a late generator caused them.
func TestOutageOfOldRecord(t *testing.T) {
	const ms = int64(1e6)
	r := &Result{Throughput: Throughput{Window: 7000 * ms}, Intervals: []Interval{{Start: 3000 * ms, Length: 4000 * ms}}}
	for _, c := range []struct{ gapAt, gap, want int64 }{{995, 27, 20}, {1600, 120, 120}, {6100, 500, 20}} {
		f := &Fault{At: 1000 * ms, Healed: 6000 * ms, Unavailable: 20 * ms, GapAt: c.gapAt * ms, LongestGap: c.gap * ms}
		if got := r.OutageLength(f); got != c.want*ms || r.NoFailover(f) {
			t.Errorf("%+v: the outage is %s", c, Duration(got))
		}
	}
}

// TestNoFailover checks that a system that hangs until the repair gets no failover time, even if it limped on at first.
func TestNoFailover(t *testing.T) {
	const ms = int64(1e6)
	for _, c := range []struct {
		begin, end int64
		want       bool
	}{{0, 1200, false}, {0, 10_050, true}, {8000, 10_050, true}, {8000, 9000, false}, {9980, 10_050, false}} {
		f := &Fault{Healed: 10_000 * ms, OutageAt: c.begin * ms, Outage: (c.end - c.begin) * ms}
		if got := new(Result).NoFailover(f); got != c.want {
			t.Errorf("%+v", c)
		}
	}
}
