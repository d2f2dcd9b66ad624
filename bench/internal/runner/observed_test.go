package runner

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
)

// TestObservedFaults checks that an outage and the downtimes around it become one fault, and that a low rate or a paused
// generator makes none.
func TestObservedFaults(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		rate   float64
		ownLag time.Duration
		down   []Downtime
		want   string
	}{
		{want: "stall[] 2.2s 3.2s;"},
		{rate: 2},
		{ownLag: time.Second},
		{down: []Downtime{{2, 2500 * ms, 3500 * ms, 500 * ms}, {1, 2500 * ms, 3500 * ms, 500 * ms}}, want: "downtime[1 2] 2.199s 3.2s;"},
		{down: []Downtime{{3, 4500 * ms, math.MaxInt64, 500 * ms}}, want: "stall[] 2.2s 3.2s;downtime[3] 4s -1ns;"},
	} {
		empty := load.NewHistogram()
		l := &load.Result{Config: load.Config{Rate: c.rate}, Window: 6000 * ms, Response: empty, Reads: empty, Writes: empty,
			OwnLag: load.NewHistogram(), Timeline: &load.Timeline{Width: int64(ms), Done: make([]uint32, 6000)}}
		_ = l.OwnLag.RecordValue(int64(c.ownLag))
		for i := range l.Timeline.Done {
			if i < 2200 || i >= 3200 {
				l.Timeline.Done[i] = 1
			}
		}
		got := ""
		for _, f := range faultsIn(l, c.down) {
			got += fmt.Sprintf("%s%v %s %s;", f.Target, f.Nodes, time.Duration(f.At), time.Duration(f.Healed))
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// TestFaultExcusesOnlyItsOwnBacklog checks that no fault hides an overload, and that an outage is not mistaken for one.
func TestFaultExcusesOnlyItsOwnBacklog(t *testing.T) {
	overload := []uint64{500, 1000, 1500, 2000, 2500, 3000}
	stall := func(at int64) result.Fault { return result.Fault{Kind: result.Observed, At: at, Healed: at + 1e9} }
	for name, c := range map[string]struct {
		backlog    []uint64 // after each second
		faults     []result.Fault
		overloaded bool
	}{
		"a short fault":      {overload, []result.Fault{{At: 2e9, Healed: 2.1e9}}, true},
		"a long fault":       {overload, []result.Fault{{At: 1e9, Healed: 5e9}}, true},
		"a small deficit":    {[]uint64{100, 200, 300, 400, 500, 600}, []result.Fault{{At: 1e9, Healed: 5e9}}, true},
		"a node stays down":  {overload, []result.Fault{{Kind: result.Observed, Nodes: []int{3}, Healed: result.Never}}, true},
		"stalls add up":      {[]uint64{0, 1000, 1000, 2000, 2000, 2000}, []result.Fault{stall(1e9), stall(3e9)}, true},
		"a late stall":       {[]uint64{0, 1000, 0, 0, 0, 1000}, []result.Fault{stall(1e9), stall(5e9)}, false},
		"catching up":        {[]uint64{0, 1000, 2000, 1800, 1600, 1400}, []result.Fault{{At: 1e9, Healed: 3e9}}, false},
		"never served again": {[]uint64{0, 0, 0, 1000, 2000, 3000}, []result.Fault{{At: 3e9, Healed: 4e9, Outage: result.Never}}, false},
	} {
		l := &load.Result{Config: load.Config{Rate: 1000}, Window: 6 * time.Second, Response: load.NewHistogram()}
		l.Response.RecordValues(1e6, 6000)
		for i, n := range c.backlog {
			l.Intervals = append(l.Intervals, load.Interval{Start: int64(i) * 1e9, Length: 1e9, Waiting: n})
			l.BacklogEnd = n
		}
		r := &result.Result{Faults: c.faults, Throughput: result.Throughput{Window: 6e9}}
		if got := l.Overload(disruptions(r)); (got != nil) != c.overloaded {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// answering is a running cluster whose nodes always answered.
type answering struct {
	Subject
	elected bool
}

func (answering) Degraded() bool        { return false }
func (answering) Downtimes() []Downtime { return nil }
func (a answering) Elected() bool       { return a.elected }

// TestOwnStallIsNoFault checks that a stall is a fault only if the leader changed, or the nodes cannot be asked.
func TestOwnStallIsNoFault(t *testing.T) {
	empty := load.NewHistogram()
	l := &load.Result{Ops: 2, Window: 3 * time.Second, Response: empty, Reads: empty, Writes: empty, OwnLag: empty,
		Timeline: &load.Timeline{Width: 1e9, Done: []uint32{1, 0, 1}}}
	for subject, want := range map[Subject]int{answering{}: 0, answering{elected: true}: 1, nil: 1} {
		r := &Session{config: &Config{Running: true}, subject: subject}
		if got := r.observedFaults(l); len(got) != want {
			t.Errorf("%+v: %+v", subject, got)
		}
	}
}
