package engine

import (
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// nodeBudget holds a node's memory budget where the HTTP API can reach it too.
type nodeBudget = hidden.Field[budget.Budget]

func (n *Node) budget() *budget.Budget { return hidden.Get(&n.nodeBudget) }

// divideMemory sets the node's limits and its memory budget.
func (n *Node) divideMemory(l Limits) {
	n.limits = l.withDefaults(&n.c)
	*n.budget() = budget.New(n.limits.Memory, n.c.Groups)
	n.storeMemory.Limit = n.budget().Stores.Share()
	n.storeMemory.Stores = n.c.Groups
}

// newStateMachine calls Config.NewStateMachine, and gives the built-in stores their parts of the budget.
func (n *Node) newStateMachine(g wire.GroupID) StateMachine {
	sm := n.c.NewStateMachine(g)
	if s, ok := sm.(upkeep.Budgeted); ok {
		s.UseMemory(&n.storeMemory)
	}
	if s, ok := sm.(upkeep.Watched); ok {
		s.UseWatchMemory(n.budget().Watches)
	}
	if s, ok := sm.(upkeep.Timed); ok {
		n.time.Need()
		s.UseQuorumTime(n.time.Of(g))
	}
	if s := upkeep.BoundedOf(sm); s != nil {
		s.Growth().UseProposer(func(cmd []byte) { n.Group(g).upkeep.proposeAnywhere(cmd) })
	}
	return sm
}
