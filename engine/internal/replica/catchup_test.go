package replica

import (
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// TestCatchUpGoal checks that the slot that a ready node must have applied follows the log with a delay. A busy node
// then stays ready, and a stuck one does not. It also checks that a vote in a slot that is never chosen does not keep a
// node unready.
func TestCatchUpGoal(t *testing.T) {
	var c catchUp
	for i, x := range []struct {
		delays int64
		status paxos.Status
		goal   wire.Slot
	}{
		{0, paxos.Status{Leader: 1, Chosen: 8, Heard: 9, Last: 12}, 12},
		{1, paxos.Status{Leader: 1, Chosen: 10, Last: 12}, 10},
		{1, paxos.Status{Leader: 1, Chosen: 50, Last: 50}, 10},
		{2, paxos.Status{Leader: 1, Chosen: 60, Last: 60}, 10},
		{3, paxos.Status{Leader: 1, Chosen: 70, Last: 70}, 60},
		{3, paxos.Status{Chosen: 70, Last: 70}, 70},
		{3, paxos.Status{Leader: 1, Chosen: 70, Heard: 90, Last: 70}, 90},
	} {
		if c.update(&x.status, paxos.ModeMulti, x.delays*int64(ReadyDelay)); c.goal != x.goal {
			t.Errorf("step %d: the goal is %d, want %d", i, c.goal, x.goal)
		}
	}
}
