package engine

import (
	"cmp"
	"context"
	"fmt"

	"github.com/paxbench/paxbench/wire"
)

// ResetTime sets the group's replicated time to that of the voters' clocks, even if that moves it back. Call it after a
// majority of them have been far ahead and have been corrected; until then, a [Clocked] state machine's time does not
// advance. It must be called on the leader, and returns the errors of [Group.Propose].
func (g *Group) ResetTime(ctx context.Context) error {
	now, ok := g.node.time.Fresh(ctx, g.id)
	if !ok {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: no majority of the voters has told this node its clock: try again", ErrBusy))
	}
	return g.proposeDirective(ctx, wire.Directive{Kind: wire.DirectiveTimeReset, Value: uint64(now)})
}
