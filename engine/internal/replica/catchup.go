package replica

import (
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// ReadyDelay is how long a ready node may take to apply a chosen slot or to write its log.
const ReadyDelay = 2 * time.Second

// catchUp tracks the goal, which is the slot that a replica must have applied to be ready. The goal follows the chosen
// slots with a delay. Requiring no lag at all would make a busy node unready. Allowing a fixed number of slots would
// miss a stuck node, because a few slots can take arbitrarily long to apply.
type catchUp struct {
	leader wire.NodeID
	goal   wire.Slot
	next   wire.Slot // the highest slot known to be chosen at time since; it becomes the goal after ReadyDelay
	since  int64
}

// update advances the goal. now is in nanotime.
func (c *catchUp) update(st *paxos.Status, mode paxos.Mode, now int64) {
	known := max(st.Chosen, st.Heard)
	if mode == paxos.ModeBasic {
		// In mode basic, no leader announces the chosen slots. Every used slot is eventually chosen, so use the last
		// one.
		known = max(known, st.Last)
	}
	switch {
	case st.Leader != c.leader:
		// The leader has changed, so include the replica's latest votes in the goal. They may hold acknowledged writes,
		// even though the replica does not yet know that they were chosen.
		*c = catchUp{leader: st.Leader, goal: max(known, st.Last), next: known, since: now}
	case now-c.since >= int64(ReadyDelay):
		// Advance the goal, and drop from it any slots that still are not known to be chosen. In an idle group, they
		// might never be.
		c.goal, c.next, c.since = max(c.next, min(c.goal, known)), known, now
	}
}
