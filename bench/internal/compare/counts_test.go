package compare

import (
	"testing"

	"github.com/paxbench/paxbench/bench/result"
)

// TestCountsWithReadsAndGroups plants 100 commands, each in its own batch and with two fsyncs. Reads, further groups and
// an auxiliary node must not change those counts.
func TestCountsWithReadsAndGroups(t *testing.T) {
	r := &result.Result{
		Config:    result.Config{Reads: 0.9, Groups: 4},
		Intervals: []result.Interval{{Ops: 800}},
		Nodes:     []result.Node{{Commands: 100, Slots: 100}, {Commands: 100, Slots: 100}, {Auxiliary: true}},
		Stages:    result.Stages{Batch: result.Latency{Count: 25}},
	}
	if fsyncs, each := perCommand(r, 200.0/800), occupancy(r); fsyncs != 2 || each != 1 {
		t.Errorf("%v fsyncs per command, and %v commands per batch", fsyncs, each)
	}
}
