package conform_test

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/paxos/single"
	"github.com/paxbench/paxbench/wire"
)

// singleNode plays all three roles of package single, and passes each message to all of them.
type singleNode struct {
	Proposer *single.Proposer
	Acceptor *single.Acceptor
	Learner  *single.Learner
}

// newSingleNode returns a node that takes ownership of the recovered state st.
func newSingleNode(c single.Config, st *paxos.State) *singleNode {
	// Propose records each ballot as a promise, so the recovered promise covers every ballot that this node has used.
	used := st.Promised()
	return &singleNode{single.NewProposer(c, used), single.NewAcceptor(c, st), single.NewLearner(c)}
}

// replayState rebuilds a node's state from its log.
func replayState(replay func(func(*wire.Record) error) error) (*paxos.State, error) {
	st := paxos.NewState(0)
	return st, replay(st.Load)
}

func (n *singleNode) Step(m *wire.Message) (all single.Out) {
	for _, o := range []single.Out{n.Acceptor.Step(m), n.Proposer.Step(m), n.Learner.Step(m)} {
		all.Records = append(all.Records, o.Records...)
		all.Messages = append(all.Messages, o.Messages...)
	}
	return all
}

func (n *singleNode) Close() {
	n.Proposer.Close()
	n.Acceptor.Close()
	n.Learner.Close()
}
