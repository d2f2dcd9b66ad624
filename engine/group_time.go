package engine

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// ResetTime sets the group's replicated time to the leader's clock, even if that moves it back. Call it after a leader's
// clock has been far ahead and has been corrected; until then, a [Clocked] state machine's time does not advance. It must
// be called on the leader, and returns ErrNotUpgraded or the errors of [Group.Propose].
func (g *Group) ResetTime(ctx context.Context) error {
	return g.proposeAtLevel(ctx, 1, wire.Directive{Kind: wire.DirectiveTimeReset, Value: uint64(g.node.wallTime())})
}

// timeAheadMin is how far the replicated time may be ahead of a node's clock before the node reports it.
const timeAheadMin = time.Minute

// timeAhead returns how far the latest replicated time of any group is ahead of this node's clock, or 0 if that is less
// than timeAheadMin.
func (n *Node) timeAhead() time.Duration {
	var latest int64
	for _, g := range n.groups {
		latest = max(latest, g.applier.Time())
	}
	if ahead := time.Duration(latest - n.wallTime()); ahead >= timeAheadMin {
		return ahead
	}
	return 0
}

// watchTime logs when the replicated time gets ahead of this node's clock.
func (n *Node) watchTime() {
	warned := false
	for running := true; running; running = n.sleep(time.Second) {
		ahead := n.timeAhead()
		if ahead > 0 && !warned {
			n.log.Warn("the replicated time is ahead of this node's clock, and does not advance until a leader's clock "+
				"reaches it: correct the clock that is wrong and, if it was a leader's, call Group.ResetTime",
				"ahead", ahead.Round(time.Second))
		}
		warned = ahead > 0
	}
}
