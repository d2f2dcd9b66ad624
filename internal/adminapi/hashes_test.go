package adminapi

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// replica is a fake state machine whose hash equals its slot. A nonzero wrong is added to the hash to simulate
// divergence.
type replica struct {
	Sampler
	slot   wire.Slot
	wrong  uint64
	hashed int
}

func (r *replica) now() Sample {
	r.hashed++
	return Sample{Slot: r.slot, Hash: uint64(r.slot) + r.wrong}
}

func (r *replica) apply(slots int) {
	for range slots {
		if r.slot++; r.Due(r.slot) {
			r.Add(r.now())
		}
	}
}

// TestComparisonUnderLoad simulates busy replicas that are never at the same slot when a request arrives. Their states
// must still be compared within a few requests, and with few hashes. Only a replica that has really diverged may be
// reported.
func TestComparisonUnderLoad(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 400 {
		start := wire.Slot(1<<20 - rng.IntN(600))
		replicas := []*replica{{slot: start}, {slot: start + 1 + wire.Slot(rng.IntN(200)), wrong: uint64(i % 2)},
			{slot: start + 300}}
		var c Comparison
		for range 3 {
			for id, r := range replicas {
				c.Add(wire.NodeID(id+1), r.Request(r.now()))
				r.apply(2000)
			}
		}
		want := []string{"[]", "[[1 3] [2]]"}[i%2]
		if _, sides := c.Conflict(); fmt.Sprint(sides) != want || c.Uncompared() != nil || replicas[0].hashed > 45 {
			t.Fatalf("run %d: sides %v, not compared %v, %d hashes", i, sides, c.Uncompared(), replicas[0].hashed)
		}
	}
}

// TestComparisonIgnoresOldSamples checks that matching hashes from before the comparison began are ignored. They were
// taken for an earlier "paxbench status", and the states may have diverged since.
func TestComparisonIgnoresOldSamples(t *testing.T) {
	var c Comparison
	c.Add(1, []Sample{{Slot: 4, Hash: 1}, {Slot: 9, Hash: 2}})
	c.Add(2, []Sample{{Slot: 4, Hash: 1}, {Slot: 9, Hash: 2}})
	c.Add(3, []Sample{{Slot: 4, Hash: 1}, {Slot: 7, Hash: 5}})
	if got := c.Uncompared(); !slices.Equal(got, []wire.NodeID{3}) {
		t.Errorf("not compared: %v", got)
	}
}

// TestLargestReportFits checks that the report of a node with the maximum number of groups fits in one control frame.
func TestLargestReportFits(t *testing.T) {
	var s Sampler
	g := Group{Members: 1 << 50, Changing: true}
	for i := range wire.Slot(100) {
		g.Samples = s.Request(Sample{Slot: 1<<50 + i, Hash: math.MaxUint64})
	}
	g.Samples[samplesMax-1].Results = true
	text, err := json.Marshal(g)
	if size := 4096 * (len(text) + 1); err != nil || size > wire.ControlBytesMax-wire.NodesMax<<11 {
		t.Errorf("%d bytes, %v", size, err)
	}
}

// A build that adds a Hasher must not look diverged from one that still hashes its results, in either order.
func TestKindsOfHashesAreNotCompared(t *testing.T) {
	kinds := [][]Sample{{{Slot: 1, Hash: 1}}, {{Slot: 1, Hash: 2, Results: true}}}
	for first := range 2 {
		var c Comparison
		c.Add(1, kinds[first])
		c.Add(2, kinds[1-first])
		_, sides := c.Conflict()
		if _, differ := Differ(kinds[first], kinds[1-first]); differ || sides != nil {
			t.Errorf("kind %d first: %v, %v", first, differ, sides)
		}
	}
}
