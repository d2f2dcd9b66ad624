package engine

import (
	"context"

	"github.com/paxbench/paxbench/wire"
)

// ResetTime sets the group's replicated time to the leader's clock, even if that moves it back. Call it after a leader's
// clock has been far ahead and has been corrected; until then, a [Clocked] state machine's time does not advance. It must
// be called on the leader, and returns ErrNotUpgraded or the errors of [Group.Propose].
func (g *Group) ResetTime(ctx context.Context) error {
	return g.proposeAtLevel(ctx, 1, wire.Directive{Kind: wire.DirectiveTimeReset, Value: uint64(g.node.wallTime())})
}
