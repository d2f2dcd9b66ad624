package engine

import (
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/budget"
	"github.com/paxbench/paxbench/internal/base/hidden"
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
	return sm
}

// memoryReport returns the use of each part of the budget.
func (n *Node) memoryReport() health.Memory {
	b := n.budget()
	m := health.Memory{Budget: b.Total}
	for _, p := range b.Parts {
		used := p.Used()
		if p == b.Stores {
			used = n.storeMemory.Used.Load()
		}
		m.Used += used
		m.Parts = append(m.Parts, health.MemoryPart{Name: p.Name, Budget: p.Assigned(), Used: used})
	}
	return m
}

// measureMemory appends the metrics of the memory budget.
func (n *Node) measureMemory(m *measurements) {
	parts := n.memoryReport().Parts
	for _, p := range parts {
		*m = append(*m, Measurement{Name: "memory_budget_bytes", Label: "part", LabelValue: p.Name,
			Value: float64(p.Budget), Help: "Memory that a part of the node may use beside the state."})
	}
	for _, p := range parts {
		*m = append(*m, Measurement{Name: "memory_used_bytes", Label: "part", LabelValue: p.Name,
			Value: float64(p.Used), Help: "Memory that a part of the node holds of its budget."})
	}
}
