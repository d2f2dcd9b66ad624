package sim

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestContendedProposers checks that competing proposers in basic mode do not livelock when a Paxos round lasts many
// ticks. Livelock is most likely when all nodes must vote. If the backoff ignored the length of a round, proposers
// would preempt each other (a "duel") about 42 times per slot here.
func TestContendedProposers(t *testing.T) {
	testutil.Slow(t)
	slots, duels := 0, 0
	for _, seed := range []uint64{1, 2, 6, 7, 8} {
		r := Run(Options{Seed: seed, Nodes: 5, Knobs: func(k *Knobs) {
			k.Mode, k.Backoff, k.Learn, k.Lease, k.Groups = paxos.ModeBasic, paxos.BackoffRandom, 1, 0, 1
			k.Quorums = paxos.Quorums{Prepare: 4, Accept: 5}
			k.Tick, k.Delay, k.Turn, k.Sync = 5*time.Millisecond, 20*time.Millisecond, 5*time.Millisecond,
				10*time.Millisecond
			k.HeartbeatTicks, k.ElectionTicks, k.RetransmitTicks, k.HoleTicks, k.Window = 1, 52, 11, 4, 8
			k.Clients, k.Pipeline, k.Think, k.Chaos = 3, 4, 8*time.Millisecond, 500*time.Millisecond
		}})
		if r.Violation != nil {
			t.Errorf("%v", r.Violation)
		}
		slots += r.Counts["slots"]
		duels += r.Counts["duels"]
	}
	if t.Logf("%d slots, %d duels", slots, duels); slots < 50 || duels > 24*slots {
		t.Errorf("%d slots took %d duels", slots, duels)
	}
}

// TestFastRoundsWithFullBuffers checks that Fast Paxos makes progress when acceptors can buffer only the next slot and
// reject values for later slots. The risk is a livelock: the later slots are filled with no-ops before the rejected
// values are resent, so the values keep moving to new slots and are never chosen.
func TestFastRoundsWithFullBuffers(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		r := Run(Options{Seed: seed, Nodes: 4, Knobs: func(k *Knobs) {
			k.Mode, k.Learn, k.Lease, k.Groups, k.AheadBytes = paxos.ModeFast, 2, 0, 1, 1
			k.Quorums = paxos.Quorums{Prepare: 1, Accept: 4, Fast: 4}
			k.Tick, k.Delay, k.Turn, k.Sync = 20*time.Millisecond, 5*time.Millisecond, 20*time.Microsecond,
				time.Millisecond
			k.HeartbeatTicks, k.ElectionTicks, k.RetransmitTicks, k.HoleTicks, k.Window = 2, 10, 9, 3, 2
			k.Clients, k.Pipeline, k.Think, k.Chaos = 4, 3, 30*time.Millisecond, 500*time.Millisecond
		}})
		if r.Violation != nil {
			t.Errorf("%v", r.Violation)
		}
	}
}

// TestProposersWithFullBuffers checks that basic Paxos makes progress when acceptors can buffer only the next slot and
// reject values for later slots. The risk is that other proposers fill those slots with no-ops before the rejected
// values are resent. The log would then hold thousands of no-ops and hardly any values.
func TestProposersWithFullBuffers(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		r := Run(Options{Seed: seed, Nodes: 5, Knobs: func(k *Knobs) {
			k.Mode, k.Backoff, k.Learn, k.Lease, k.Groups, k.AheadBytes = paxos.ModeBasic, paxos.BackoffRandom,
				2, 0, 1, 1
			k.Quorums = paxos.Quorums{Prepare: 1, Accept: 5}
			k.Tick, k.Delay, k.Turn, k.Sync = 5*time.Millisecond, 5*time.Millisecond, 5*time.Millisecond,
				50*time.Microsecond
			k.HeartbeatTicks, k.ElectionTicks, k.RetransmitTicks, k.HoleTicks, k.Window, k.BatchBytes = 1, 21, 7,
				6, 32, 1
			k.Clients, k.Pipeline, k.Think, k.Chaos = 3, 4, 30*time.Millisecond, 500*time.Millisecond
		}})
		if r.Violation != nil {
			t.Errorf("%v", r.Violation)
		}
		if r.Counts["slots"] > 500 {
			t.Errorf("seed %d: %d slots for %d operations", seed, r.Counts["slots"], r.Counts["operations"])
		}
	}
}

// TestHolesOnLongLinks checks that a node does not take over a slot whose value is still on its way. The round trip
// exceeds HoleTicks, and phase 1 needs no reply, so the node's no-op could otherwise win in every slot.
func TestHolesOnLongLinks(t *testing.T) {
	slots, takenOver := 0, 0
	for seed := uint64(1); seed <= 10; seed++ {
		r := Run(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
			k.Mode = paxos.ModeBasic
			k.Backoff = paxos.BackoffRandom
			k.Quorums = paxos.Quorums{Prepare: 1, Accept: 3}
			k.Learn = 1
			k.Lease = 0
			k.Groups = 1
			k.AheadBytes = 1
			k.Window = 3
			k.Tick = 10 * time.Millisecond
			k.HoleTicks = 5
			k.ElectionTicks = 120
			k.RoundTrip = 260 * time.Millisecond
			k.Delay = k.RoundTrip / 2
			k.QueueBytes = 64 << 20
			k.Limits.Sessions = 1 << 14
			k.Standing = true
		}})
		if r.Violation != nil {
			t.Errorf("%v", r.Violation)
		}
		slots += r.Counts["slots"]
		takenOver += r.Counts["slots of others finished"]
	}
	if takenOver >= slots/2 {
		t.Errorf("%d takeovers in %d slots", takenOver, slots)
	}
}
