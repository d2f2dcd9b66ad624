package paxos

import (
	"cmp"
	"math"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// incarnations tracks the incarnation number of each node. A node starts a new incarnation when it recovers from lost
// votes, and its earlier promises and votes then no longer count. vote_recovery.go explains why this is safe.
type incarnations struct {
	*env

	numbers    []uint64               // highest known incarnation by node index; 0 if the node never recovered
	remembered map[wire.NodeID]uint64 // incarnation numbers loaded from disk, including nodes not yet in env.nodes
	stamp      []byte                 // wire encoding of the numbers field; empty if all numbers are 0
	recorded   bool                   // whether the current incarnation numbers have been written in a promise record
	requested  uint64                 // our latest attempt to recover from an unfinished write, which promise records list as our number
	retried    uint64                 // our latest attempt with a raised counter, which promise records list under noNode
	order      []int                  // scratch space for the ascending method
}

// noNode marks an entry that is not a node's incarnation: a retry in a promise record, or bestEffortEntry in a message.
const noNode wire.NodeID = math.MaxUint32

// recall sets node i's incarnation to the one loaded from disk. i may be a new index.
func (ins *incarnations) recall(i int) {
	if i == len(ins.numbers) {
		ins.numbers = append(ins.numbers, 0)
	}
	ins.numbers[i] = ins.remembered[ins.nodes[i]]
	if ins.numbers[i] != 0 && len(ins.numbers) == len(ins.nodes) { // during New, some numbers may still be missing
		ins.stamp = ins.encode(ins.stamp[:0], ins.own())
	}
}

// start encodes the initial incarnation numbers. It must be called after env.nodes is filled in.
func (ins *incarnations) start() {
	ins.stamp, ins.recorded = ins.encode(nil, ins.own()), true
	ins.retried = ins.remembered[noNode]
}

// forRecord returns the incarnations that a promise record lists. They include the recovery requests that a later run
// must not forget; see recovery.beginAttempt. A retry is left out if a node has the ID noNode or the list may be full,
// which at worst costs a second recovery.
func (ins *incarnations) forRecord() []byte {
	own := max(ins.own(), ins.requested)
	switch {
	case ins.retried > own && ins.index(noNode) < 0 && len(ins.nodes) < wire.NodesMax:
		return wire.AppendIncarnation(ins.encode(nil, own), wire.Incarnation{Node: noNode, Number: ins.retried})
	case own != ins.own():
		return ins.encode(nil, own)
	}
	return ins.stamp
}

// own returns this replica's incarnation.
func (ins *incarnations) own() uint64 { return ins.numbers[ins.self] }

// set changes the incarnation of node i.
func (ins *incarnations) set(i int, number uint64) {
	ins.numbers[i] = number
	ins.stamp, ins.recorded = ins.encode(ins.stamp[:0], ins.own()), false
}

// isCurrent reports whether m was sent by its sender's current incarnation. It must be called after
// recovery.noteIncarnations and before counting a promise or a vote.
func (ins *incarnations) isCurrent(m *wire.Message, from int) bool {
	if ins.numbers[from] == 0 || plant.Is(plant.IncarnationIgnored) {
		return true
	}
	if incarnationOf(m, m.From) < ins.numbers[from] {
		ins.count.stale++
		return false
	}
	return true
}

// counterTaken reports whether m is a recovery request whose incarnation has the same counter as the one that we
// already know for the sender. The counter is the high 32 bits of an incarnation number.
//
// This happens if the sender already recovered with that counter and forgot doing so, or if the request was delayed
// from an earlier process run. We keep the incarnation that we saw first and include it in our reply. If the sender is
// still recovering, it then retries with a higher counter.
func (ins *incarnations) counterTaken(m *wire.Message, in wire.Incarnation) bool {
	known := ins.numbers[ins.index(in.Node)]
	return m.Kind == wire.KindHealRequest && in.Node == m.From && known != 0 && in.Number>>32 == known>>32
}

// knownTo reports whether the sender of m knows the incarnations of the given nodes, or later ones.
func (ins *incarnations) knownTo(m *wire.Message, nodes nodeSet) bool {
	for i, n := range ins.nodes {
		if nodes.has(i) && incarnationOf(m, n)>>32 < ins.numbers[i]>>32 {
			return false
		}
	}
	return true
}

// incarnationOf returns the incarnation that m lists for a node, or 0 if it lists none.
func incarnationOf(m *wire.Message, of wire.NodeID) uint64 {
	for it := wire.IterIncarnations(m.Incarnations); ; {
		in, ok := it.Next()
		if !ok || in.Node == of {
			return in.Number
		}
	}
}

// encode appends the known incarnations to dst. own is the incarnation number to list for this replica.
func (ins *incarnations) encode(dst []byte, own uint64) []byte {
	for _, i := range ins.ascending() {
		n, number := ins.nodes[i], ins.numbers[i]
		if i == ins.self {
			number = own
		}
		if number != 0 {
			dst = wire.AppendIncarnation(dst, wire.Incarnation{Node: n, Number: number})
		}
	}
	return dst
}

// ascending returns the indexes of env.nodes, sorted by node ID.
func (ins *incarnations) ascending() []int {
	order := ins.order[:0]
	for i := range ins.nodes {
		order = append(order, i)
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(ins.nodes[a], ins.nodes[b]) })
	ins.order = order
	return order
}
