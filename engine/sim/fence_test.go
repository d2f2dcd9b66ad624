package sim

import (
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestFences has so many callers of Do that later blocks overtake abandoned ones, which a fence must then stop.
func TestFences(t *testing.T) {
	testutil.Slow(t)
	b := Batch{First: 1, Seeds: 16, Nodes: 3, knobs: func(k *Knobs) {
		k.Mode, k.Learn, k.Quorums = paxos.ModeMulti, paxos.LearnOne, paxos.Quorums{}
		k.Callers = 32
		k.Limits.Sessions = 1 << 14
		k.HeldKinds, k.Singled = 1<<32-1, 2
	}}
	if raceEnabled {
		b.Seeds = 2
	}
	s := b.Run()
	if s.Violation != nil {
		t.Fatal(s.Violation)
	}
	stopped := s.Counts["blocks stopped by a fence"]
	t.Logf("fences stopped %d blocks", stopped)
	if stopped == 0 && !raceEnabled {
		t.Error("no block was overtaken")
	}
}
