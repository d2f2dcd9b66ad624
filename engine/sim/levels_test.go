package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// TestAdmissionIsSimulated checks that schedules reach the code that only a node's own goroutines would otherwise run,
// with and without a handshake. It fails if the driver stops stepping one of those parts.
func TestAdmissionIsSimulated(t *testing.T) {
	for handshake, want := range map[bool][]string{
		true:  {"versions raised", "states migrated", "hashes sent", "replays checked", "copies detected", "salted sessions"},
		false: {"versions raised", "levels raised", "inline iterations", "queries in the background"},
	} {
		for seed := uint64(1); len(want) > 0; seed++ {
			if seed > 200 {
				t.Fatalf("handshake %v: these events never occur: %q", handshake, want)
			}
			r := Run(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
				k.Standing = handshake
				k.Versions = slices.Contains(want, "versions raised") || slices.Contains(want, "states migrated")
				k.Inline = true
				k.Background = 1
			}})
			if r.Violation != nil {
				t.Fatal(r.Violation)
			}
			want = slices.DeleteFunc(want, func(event string) bool { return r.Counts[event] > 0 })
		}
	}
}

// TestRollingUpgrade checks that schedules start on the last release, go back to it, and raise the level in the end. A
// cluster with the handshake would otherwise always start at the highest level.
func TestRollingUpgrade(t *testing.T) {
	want := []string{"nodes upgraded", "nodes taken back to the last release", "levels raised"}
	for seed := uint64(1); len(want) > 0; seed++ {
		if seed > 200 {
			t.Fatalf("these events never occur: %q", want)
		}
		r := Run(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
			k.Standing = true
			k.Upgrade = true
		}})
		if r.Violation != nil {
			t.Fatal(r.Violation)
		}
		want = slices.DeleteFunc(want, func(event string) bool { return r.Counts[event] > 0 })
	}
}

// TestWrongHashIsNoticed sends a node a wrong hash. If nodes compared nothing, the property "hashes" could never fail.
func TestWrongHashIsNoticed(t *testing.T) {
	w, p := findLostVotes(1, true)
	defer w.close()
	w.clientsActive = false
	w.runUntil(w.now+int64(5*time.Second), nil)
	m := wire.Message{Kind: wire.KindHashes, Group: 1, From: 2, Data: wire.AppendHashes(nil, []wire.Hash{{Slot: p.reps[0].applied}})}
	p.handler(2, m.Encode(clusterID))
	if n := p.d.Divergent(); n != 1 {
		t.Errorf("%d divergent replicas", n)
	}
}
