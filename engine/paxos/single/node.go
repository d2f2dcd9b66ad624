package single

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Node combines a proposer, an acceptor and a learner, as most processes do. It passes each message to all three.
type Node struct {
	Proposer *Proposer
	Acceptor *Acceptor
	Learner  *Learner
}

// NewNode returns a node that takes ownership of the recovered state st. A nil st means an empty disk.
func NewNode(c Config, st *paxos.State) *Node {
	a := NewAcceptor(c, st)
	// Propose records each ballot as a promise, so the recovered promise covers every ballot that this node has used.
	return &Node{Proposer: NewProposer(c, a.instance.Promised()), Acceptor: a, Learner: NewLearner(c)}
}

// Recover rebuilds group g's state from a log, for use with NewNode. replay must call its argument for each record, in
// log order.
func Recover(g wire.GroupID, replay func(func(*wire.Record) error) error) (*paxos.State, error) {
	st := paxos.NewState(0)
	err := replay(func(r *wire.Record) error {
		if r.Group != g {
			return nil
		}
		return st.Load(r)
	})
	if err != nil {
		instance := st.Seat(Slot)
		instance.Release()
		return nil, fmt.Errorf("single: recover: %w", err)
	}
	return st, nil
}

// Step handles a message.
func (n *Node) Step(m *wire.Message) (o Out) {
	o.add(n.Acceptor.Step(m))
	o.add(n.Proposer.Step(m))
	o.add(n.Learner.Step(m))
	return o
}

// Close releases the buffers that the three roles hold.
func (n *Node) Close() {
	n.Proposer.Close()
	n.Acceptor.Close()
	n.Learner.Close()
}
