package sim

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestQuiescentGroupsWake checks that idle groups quiesce and still make progress. It catches a quiescent group that
// misses the death of its leader, or that never catches up a replica that was down.
func TestQuiescentGroupsWake(t *testing.T) {
	testutil.Slow(t)
	seeds := uint64(400)
	if !testutil.LongEnabled() {
		seeds = 20
	}
	skipped := uint64(0)
	for seed := range seeds {
		r := Run(Options{Seed: seed, Knobs: withIdleGroups(2 + int(seed%3))})
		if r.Violation != nil {
			t.Fatalf("seed %d: %v", seed, r.Violation)
		}
		skipped += uint64(r.Counts["ticks of resting groups left out"])
	}
	if skipped < 100*seeds {
		t.Errorf("in %d schedules only %d ticks of quiescent groups were skipped", seeds, skipped)
	}
}

// withIdleGroups returns a Knobs function for schedules in which groups are often idle.
func withIdleGroups(groups int) func(*Knobs) {
	return func(k *Knobs) {
		k.Mode, k.Quorums, k.Lease, k.Changes, k.Most = paxos.ModeMulti, paxos.Quorums{}, 0, false, k.Nodes
		k.Groups = groups
		k.Clients = max(k.Clients, k.Groups)
		k.Think = time.Duration(k.ElectionTicks) * k.Tick
	}
}
