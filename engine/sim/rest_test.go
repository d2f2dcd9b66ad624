package sim

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/testlong"
)

// What can go wrong: a group in which nothing happened for a while sleeps through the death of its leader, or leaves a replica behind that was away.
func TestRestingGroupsWake(t *testing.T) {
	seeds := uint64(400)
	if !testlong.Enabled() {
		seeds = 60
	}
	rested := uint64(0)
	for seed := range seeds {
		r := Run(Options{Seed: seed, Knobs: withRest(2 + int(seed%3))})
		if r.Violation != nil {
			t.Fatalf("seed %d: %v", seed, r.Violation)
		}
		rested += uint64(r.Counts["ticks of resting groups left out"])
	}
	if rested < 100*seeds {
		t.Errorf("in %d schedules only %d ticks were left out", seeds, rested)
	}
}

// withRest gives schedules in which groups are often idle.
func withRest(groups int) func(*Knobs) {
	return func(k *Knobs) {
		k.Mode, k.Quorums, k.Lease, k.Changes, k.Most = paxos.ModeMulti, paxos.Quorums{}, 0, false, k.Nodes
		k.Groups = groups
		k.Clients = max(k.Clients, k.Groups)
		k.Think = time.Duration(k.ElectionTicks) * k.Tick
	}
}
