package paxos

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestCandidateHoldsVotesOnce lets a leader fail with many values in flight, for which every follower has voted. A candidate
// that kept each peer's copy of them would exceed its memory, and no election would end.
func TestCandidateHoldsVotesOnce(t *testing.T) {
	const values = 30
	c := newTestCluster(t, 5, Config{Seed: 1, Window: values + 1, PromiseBytes: 1, PromiseTotalMax: 2000})
	defer c.close()
	leads := func() bool { return c.leader() != nil && c.leader().r.Status().InFlight == 0 }
	if !c.settle(200, leads) {
		t.Fatal("no first leader")
	}
	first := c.leader()
	var last wire.Slot
	for i := range values {
		last, _ = c.propose(first, fmt.Sprint(i))
	}
	c.crash(first, 0)
	if !c.settle(500, leads) {
		t.Fatal("no second leader")
	}
	if got := payload(c.leader().r.log.get(last).value()); got != fmt.Sprint(values-1) {
		t.Errorf("slot %d holds %q", last, got)
	}
}
