package engine

import (
	"context"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Transfer transfers leadership to another member, for example before maintenance, and returns once that member is the
// leader. It must be called on the leader. In-flight commands complete normally, and new ones are not accepted for some
// tens of milliseconds. There is no need to call Transfer before Close, which transfers leadership by itself.
//
// It returns ErrTransfer, ErrClosed, ctx.Err(), or a *NotLeaderError if a different node is now the leader; the call
// can be repeated there.
func (g *Group) Transfer(ctx context.Context, to wire.NodeID) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	election := g.node.c.Tick * time.Duration(g.node.c.ElectionTicks)
	for asked := (time.Time{}); ; {
		switch now := g.loop.Leader(); now {
		case to:
			return nil
		case 0:
		case g.node.c.Node:
			if time.Since(asked) < election {
				break
			}
			// This is the first attempt, or the previous one timed out because a message was lost or the target did not
			// win the election.
			done := make(chan error, 1)
			if !g.loop.Transfer(to, func(err error) { done <- err }) {
				return ErrClosed
			}
			if err := <-done; err != nil {
				return err
			}
			asked = time.Now()
		default:
			return &NotLeaderError{Leader: now, Addr: g.addr(now)} // a third node leads
		}
		if err := g.pause(ctx); err != nil {
			return err
		}
	}
}
