package own

import (
	"reflect"
	"testing"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/hidden"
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
	for _, duel := range []bool{false, true} {
		var l load.Config
		hidden.In(&l).Duel = duel
		c := client.Config{Addrs: []string{"a", "b"}}
		pinForDuel(&l, &c)
		if (len(c.Addrs) == 1) != duel || (c.AttemptTimeout > 0) != duel {
			t.Errorf("duel %v: addresses %q, attempt timeout %v", duel, c.Addrs, c.AttemptTimeout)
		}
	}
}
