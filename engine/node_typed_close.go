package engine

import (
	"cmp"
	"slices"
	"sync"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/base/feature"
)

// drainTyped lets each typed state machine execute the commands in flight, so that its last snapshot has them. It gives up
// if there is no quorum.
func (n *Node) drainTyped() {
	groups := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return !g.applier.SavesAtClose() })
	for _, g := range groups {
		g.applier.BeginClose()
		g.loop.Nudge()
	}
	ctx, cancel := n.within(n.closeTimeout / 5)
	defer cancel()
	for _, g := range groups {
		for g.ledHere() && !g.loop.Drained() {
			if g.pause(ctx) != nil {
				return
			}
		}
		if g.follows() {
			_ = g.ReadBarrier(ctx)
		}
	}
}

// closeTyped closes the typed state machines, and saves them if save is set. It must run before the log is closed, which
// unlocks the directory.
func (n *Node) closeTyped(save bool) error {
	errs := make([]error, len(n.groups))
	typed := slices.DeleteFunc(slices.Clone(n.groups), func(g *Group) bool { return g.applier.Schema() == nil })
	for groups := range slices.Chunk(typed, apply.SnapshotsAtOnce) {
		var wait sync.WaitGroup
		for _, g := range groups {
			// If this build has replayed the log wrongly, the previous one must get to replay it again.
			wait.Go(func() { errs[g.id-1] = g.applier.CloseTyped(save && !n.admission.AlwaysDiffered(g.id)) })
		}
		wait.Wait()
	}
	return cmp.Or(errs...)
}

// noteLeftovers tells the appliers which slots drainTyped had to leave in flight when the node last stopped.
func (n *Node) noteLeftovers(cores []*paxos.Replica) {
	if !n.stoppedCleanly || n.admission.Levels().Level < feature.SavedAtClose {
		return
	}
	for i, g := range n.groups {
		if s := cores[i].Status(); s.Chosen <= g.applier.Applied() {
			g.applier.LeftInFlight(s.Last)
		}
	}
}
