package explore

import (
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// This file builds the initial state for scopes that set Led. Node 1 leads, all nodes have learned its barrier no-op in
// slot 1, and all earlier messages are lost. The search then spends no effort on the first election, which the other
// scopes cover.

// prelude returns the steps that lead to the scope's initial state, or nil if the scope does not set Led.
func prelude(c *Scope, v *interner) (steps []move) {
	if !c.Led {
		return nil
	}
	nodes := make([]*node, c.Nodes)
	for i := range nodes {
		nodes[i] = bareNode(c, v, i)
		defer nodes[i].close()
	}
	done := make([][]msgID, c.Nodes)
	take := func(i int, in input) {
		steps = append(steps, move{node: i, edge: edge{in: in}})
		nodes[i].perform(in)
	}
	settle := func() {
		for moved := true; moved; {
			moved = false
			for i, n := range nodes {
				if k := len(n.disk) - n.synced; k > 0 {
					take(i, input{op: opSync, arg: uint16(k)})
					moved = true
				}
				for _, id := range slices.Clone(n.sent) {
					if to := v.messages[id].to; !slices.Contains(done[to], id) {
						done[to] = append(done[to], id)
						take(to, input{op: opDeliver, arg: uint16(id)})
						moved = true
					}
				}
			}
		}
	}
	take(0, input{op: opCampaign})
	settle()
	take(0, input{op: opBeat}) // announce that slot 1 is chosen
	settle()
	return steps
}

// newNode returns a node in the scope's initial state.
func newNode(c *Scope, v *interner, i int) *node {
	n := bareNode(c, v, i)
	for _, m := range v.prelude {
		if m.node == i {
			n.perform(m.edge.in)
		}
	}
	n.begin(c)
	return n
}

// begin ends the prelude. It discards all sent messages and resets the counters that the scope bounds.
func (n *node) begin(c *Scope) {
	n.c = c
	for _, id := range n.sent {
		if m := &n.v.messages[id].m; m.Kind == wire.KindPrepare {
			n.spent = append(n.spent, m.Ballot)
		}
	}
	n.sent, n.got = nil, nil
	n.campaigns, n.repeats = 0, 0
}
