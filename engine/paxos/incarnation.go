package paxos

import (
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// incarnations knows which life each node is in. A node begins a new one when it is healed, and its earlier promises
// and votes then no longer count. suspect.go has the argument.
type incarnations struct {
	*env

	numbers    []uint64               // by node index: the highest known; 0: never healed
	remembered map[wire.NodeID]uint64 // from the disk, for nodes that become contacts later
	stamp      []byte                 // numbers as messages and records carry them; empty: all are 0
	recorded   bool                   // the last promise record has the present stamp
	order      []int                  // scratch
}

// recall gives node i the number that the disk had for it. i may be a new index.
func (ins *incarnations) recall(i int) {
	if i == len(ins.numbers) {
		ins.numbers = append(ins.numbers, 0)
	}
	ins.numbers[i] = ins.remembered[ins.nodes[i]]
}

// start makes the first stamp, once the contacts are known.
func (ins *incarnations) start() {
	ins.stamp, ins.recorded = ins.encode(nil, ins.own()), true
}

// own is this replica's incarnation.
func (ins *incarnations) own() uint64 { return ins.numbers[ins.self] }

// set notes that node i is in another incarnation.
func (ins *incarnations) set(i int, number uint64) {
	ins.numbers[i] = number
	ins.stamp, ins.recorded = ins.encode(ins.stamp[:0], ins.own()), false
}

// fresh reports whether m comes from the incarnation in which its sender lives now. Call it before counting a promise
// or a vote, and after hear.
func (ins *incarnations) fresh(m *wire.Message, from int) bool {
	if ins.numbers[from] == 0 || plant.Is(plant.IncarnationIgnored) {
		return true
	}
	if number(m, m.From) < ins.numbers[from] {
		ins.count.stale++
		return false
	}
	return true
}

// spokenFor reports whether m asks for healing in an incarnation whose counter another known one has. Its sender may
// have been healed in that one, and has forgotten it; or the request is late, from an earlier life. The first one known
// stays. The answer names it, and the sender, if it still waits, asks again with a higher counter.
func (ins *incarnations) spokenFor(m *wire.Message, in wire.Incarnation) bool {
	known := ins.numbers[ins.index(in.Node)]
	return m.Kind == wire.KindHealRequest && in.Node == m.From && known != 0 && in.Number>>32 == known>>32
}

// number is the incarnation of a node according to m; 0: none.
func number(m *wire.Message, of wire.NodeID) uint64 {
	for it := wire.IterIncarnations(m.Incarnations); ; {
		in, ok := it.Next()
		if !ok || in.Node == of {
			return in.Number
		}
	}
}

// encode encodes the known incarnations, with own as this replica's number.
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

// ascending is the indices of the contacts in the order of their ids.
func (ins *incarnations) ascending() []int {
	order := ins.order[:0]
	for i := range ins.nodes {
		order = append(order, i)
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(ins.nodes[a], ins.nodes[b]) })
	ins.order = order
	return order
}
