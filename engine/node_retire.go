package engine

import (
	"context"
	"slices"
	"time"
)

// retire transfers the leadership of this node's groups, and waits until their successors lead. The node keeps running
// meanwhile, so that its commands in flight finish, its Resign is delivered, and its vote speeds up the election.
func (n *Node) retire() {
	// One election timeout is for the proposals, and one for the election.
	limit := min(2*time.Duration(n.c.ElectionTicks)*n.c.Tick, n.closeTimeout/5)
	ctx, cancel := n.within(limit)
	defer cancel()
	led := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return !g.ledHere() })
	for groups := range slices.Chunk(led, handoversMax) {
		for _, g := range startRetiring(ctx, groups) {
			for g.ledHere() || g.loop.Leader() == 0 {
				if g.pause(ctx) != nil {
					return
				}
			}
		}
	}
}

// startRetiring asks the groups to resign, and returns those that have a successor.
func startRetiring(ctx context.Context, groups []*Group) (retiring []*Group) {
	type answer struct {
		group *Group
		err   error
	}
	answers := make(chan answer, len(groups))
	for _, g := range groups {
		if !g.loop.Retire(func(err error) { answers <- answer{g, err} }) {
			return nil
		}
	}
	for range groups {
		select {
		case a := <-answers:
			if a.err == nil {
				retiring = append(retiring, a.group)
			}
		case <-ctx.Done(): // a loop may hang in a callback
			return nil
		}
	}
	return retiring
}
