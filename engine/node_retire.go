package engine

import (
	"context"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/handover"
)

// retire transfers the leadership of this node's groups, and waits until their successors lead. The node keeps running
// meanwhile, so that its commands in flight finish, its Resign is delivered, and its vote speeds up the election.
func (n *Node) retire() {
	// One election timeout is for the proposals, and one for the election.
	deadline := n.nanotime() + int64(min(2*time.Duration(n.c.ElectionTicks)*n.c.Tick, n.closeTimeout/5))
	for n.retireLed(deadline) { // a peer that stops too may meanwhile have named this node
	}
}

// retireLed transfers the groups that this node leads now. It reports whether there were any, and all moved in time.
func (n *Node) retireLed(deadline int64) (moved bool) {
	led := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return !g.ledHere() })
	for groups := range slices.Chunk(led, handover.GroupsMax) {
		for _, g := range n.startRetiring(groups, deadline) {
			for g.ledHere() || g.awaitsSuccessor() {
				if n.nanotime() >= deadline || g.pause(context.Background()) != nil {
					return false
				}
			}
			moved = true
		}
	}
	return moved
}

// startRetiring asks the groups to resign, and returns those that have a successor.
func (n *Node) startRetiring(groups []*Group, deadline int64) (retiring []*Group) {
	errs := make([]error, len(groups))
	answered := make(chan struct{}, len(groups))
	for i, g := range groups {
		asked := g.loop.Retire(func(err error) {
			errs[i] = err
			answered <- struct{}{}
		})
		if !asked {
			return nil
		}
	}
	for range groups {
		left := time.Duration(deadline - n.nanotime()) // a loop may hang in a callback
		if left <= 0 || n.wait(left, answered, n.stopping, nil) != answered {
			return nil
		}
	}
	for i, g := range groups {
		if errs[i] == nil {
			retiring = append(retiring, g)
		}
	}
	return retiring
}

// awaitsSuccessor reports whether the group has no leader, and enough other voters are left to go on without this node.
func (g *Group) awaitsSuccessor() bool {
	n := g.node
	voters := g.loop.Members().Newest().Members
	left := 0
	for _, m := range voters {
		if m.Node != n.c.Node && !n.dialState(m.Node).Down() {
			left++
		}
	}
	return g.loop.Leader() == 0 && left >= n.c.Quorums.Of(len(voters)).Accept
}
