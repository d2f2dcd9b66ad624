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

// TestStallDoesNotExcuseOverload checks that a stall excuses only the backlog that can have built up during it.
func TestStallDoesNotExcuseOverload(t *testing.T) {
	l := &load.Result{Config: load.Config{Rate: 1000}, Window: 10 * time.Second, BacklogEnd: 3010}
	for healed, want := range map[int64]bool{7.3e9: false, result.Never: true} {
		if got := explainBacklog([]result.Fault{{At: 7e9, Healed: healed}}, l); got != want {
			t.Errorf("a stall from 7 s to %d: got %v", healed, got)
		}
	}
}
