package sim

import (
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestWorkloads forces what only some default schedules have: forwarded writes, leader jobs, frames that are held back,
// and joins into recovered clusters. It checks that those really occur, and that the schedules stay deterministic.
func TestWorkloads(t *testing.T) {
	testutil.Long(t)
	b := Batch{First: 1, Seeds: 30, Nodes: 3, Again: 5, knobs: func(k *Knobs) {
		withDisaster(k)
		k.Forward, k.Callers, k.Jobs = k.Keys%2 == 0, 2, true
		k.HeldKinds, k.Singled = 1<<32-1, 2
	}}
	if raceEnabled {
		b.Seeds = 3
	}
	s := b.Run()
	if s.Violation != nil {
		t.Fatal(s.Violation)
	}
	for _, name := range []string{"blocks served through a follower", "calls served through a follower", "leader jobs",
		"calls sent while others were in flight",
		"frames held back", "clusters refounded", "clusters restored", "jumps chosen",
		"snapshots installed from before a recovery"} {
		if s.Counts[name] == 0 && !raceEnabled {
			t.Errorf("in %d schedules this never occurred: %s", s.Schedules, name)
		}
	}
}

// TestJumps recovers a cluster in every schedule, whatever its mode and its faults, and often with a jump of the slots.
func TestJumps(t *testing.T) {
	b := Batch{First: 1, Seeds: 6, knobs: func(k *Knobs) { k.Disasters = 2 }}
	if testutil.LongEnabled() && !raceEnabled {
		b.Seeds = *seedsFlag
	}
	s := b.Run()
	if s.Violation != nil {
		t.Fatal(s.Violation)
	}
	if s.Counts["jumps chosen"] == 0 {
		t.Errorf("no jump was chosen in %d schedules", s.Schedules)
	}
}

// A barrier must not pass while the snapshot of a jump fails (2339, 2843), and a node that has left group 1 must still get the
// time for the groups that it leads (569).
func TestSeedsOfJumpsAndClocks(t *testing.T) {
	for _, seed := range []uint64{569, 2339, 2843} {
		if r := Run(Options{Seed: seed}); r.Violation != nil {
			t.Error(r.Violation)
		}
	}
}

func withDisaster(k *Knobs) {
	k.Mode, k.Learn, k.Quorums = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}
	k.Standing, k.SnapshotBytes, k.Disasters = true, 2<<10, 1
}
