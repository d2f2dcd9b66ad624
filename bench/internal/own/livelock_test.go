package own

import (
	"reflect"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
)

// TestLivelockNeedsEvidence checks that a cluster which hangs, is silent or is merely slow does not count as livelocked.
func TestLivelockNeedsEvidence(t *testing.T) {
	before := duelReading{map[int]uint64{0: 5000, 1: 5000}, 1000}
	for name, c := range map[string]struct {
		now  duelReading
		want *Livelock
	}{
		"livelock":           {duelReading{map[int]uint64{0: 5400, 1: 5500}, 1002}, &Livelock{900, 2}},
		"hang":               {before, nil},
		"hang after a duel":  {duelReading{map[int]uint64{0: 5010, 1: 5010}, 1000}, nil},
		"progress":           {duelReading{map[int]uint64{0: 5400, 1: 5500}, 1300}, nil},
		"no answer":          {duelReading{}, nil},
		"no earlier reading": {duelReading{map[int]uint64{2: 5000}, 1000}, nil},
		"restarted node":     {duelReading{map[int]uint64{0: 3}, 1000}, nil},
	} {
		var r result.Result
		if l := c.now.livelockSince(before); l != nil {
			l.addTo(&r)
		}
		if got := LivelockOf(&r); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestPinForDuel checks that the duel's clients stay at their nodes, and that all others can still fail over.
func TestPinForDuel(t *testing.T) {
	for _, c := range []struct {
		name, backoff string
		faults        int
		want          bool
	}{
		{"scenario", "none", 0, true},
		{"scenario", "random", 0, true},
		{"scenario", "distinguished", 0, false},
		{"scenario", "random", 1, false},
		{"run", "random", 0, false},
	} {
		config := Config{Config: &runner.Config{Name: c.name, Faults: make([]fault.Fault, c.faults)}}
		config.Engine.Backoff = c.backoff
		cc := client.Config{Addrs: []string{"a", "b"}}
		config.pinForDuel(&cc)
		if (len(cc.Addrs) == 1) != c.want || (cc.AttemptTimeout > 0) != c.want {
			t.Errorf("%+v: addresses %q, attempt timeout %v", c, cc.Addrs, cc.AttemptTimeout)
		}
	}
}
