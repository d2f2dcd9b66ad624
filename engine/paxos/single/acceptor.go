package single

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Acceptor stores the promise and the vote for the decree. It wraps the engine's acceptor state (paxos.Seat) with
// messages and records.
type Acceptor struct {
	c        Config
	instance paxos.Seat
}

// NewAcceptor returns an acceptor that takes ownership of the recovered state st. A nil st means an empty disk.
func NewAcceptor(c Config, st *paxos.State) *Acceptor {
	c.check()
	a := &Acceptor{c: c}
	if st != nil {
		a.instance = st.Seat(Slot)
	}
	return a
}

// Step answers Prepare and Accept, and ignores other messages. It retains m's frame if it keeps the value.
func (a *Acceptor) Step(m *wire.Message) (o Out) {
	if a.c.acceptor(a.c.Self) < 0 || m.Group != a.c.Group || m.Slot != Slot || m.Scope != wire.ScopeSlot ||
		m.Ballot.Node() != m.From {
		return o
	}
	switch m.Kind {
	case wire.KindPrepare:
		higher, changed := a.instance.Prepare(m.Ballot)
		if higher != 0 {
			return a.reject(m, higher)
		}
		if changed {
			o.Records = append(o.Records, wire.SlotPromiseRecord(a.c.Cluster, a.c.Group, a.c.Self, m.Ballot, Slot,
				0, nil))
		}
		p := wire.Message{Kind: wire.KindPromise, Ballot: m.Ballot, Parts: 1, First: Slot, Last: Slot}
		if v, ok := a.instance.Vote(); ok {
			v.Slot = Slot
			p.Votes = wire.AppendVote(nil, v)
		}
		o.send(&a.c, p, m.From)
	case wire.KindAccept:
		higher, changed := a.instance.Accept(m)
		if higher != 0 {
			return a.reject(m, higher)
		}
		if changed {
			o.Records = append(o.Records, wire.Record{
				Kind: wire.KindAccept, Group: m.Group, Ballot: m.Ballot, Slot: Slot, Scope: m.Scope,
				Frame: m.Frame.Retain(),
			})
		}
		o.send(&a.c, wire.Message{Kind: wire.KindAccepted, Ballot: m.Ballot, Count: 1}, a.c.learners()...)
	}
	return o
}

func (a *Acceptor) reject(m *wire.Message, higher wire.Ballot) (o Out) {
	o.send(&a.c, wire.Message{Kind: wire.KindReject, Ballot: m.Ballot, Promised: higher}, m.From)
	return o
}

// Close releases the vote's frame.
func (a *Acceptor) Close() { a.instance.Release() }
