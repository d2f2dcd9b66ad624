package single

import (
	"errors"
	"math"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// ErrBallots is returned by Propose when the ballot counter is exhausted.
var ErrBallots = errors.New("single: no ballot is left")

// Phase is the state of a proposer's current round.
type Phase uint8

const (
	Idle      Phase = iota // no round has started, or a higher ballot preempted it; call Propose
	Preparing              // waiting for promises
	Accepting              // the value is proposed; learners count the votes
)

func (p Phase) String() string { return [...]string{"idle", "preparing", "accepting"}[p] }

// Proposer tries to get a value chosen: either its own, or one that may already have been chosen. Competing proposers
// can preempt each other forever (Fischer, Lynch, Paterson 1985). After being preempted by a higher ballot, wait for a
// random time before calling Propose again.
type Proposer struct {
	c       Config
	phase   Phase
	counter uint32      // highest ballot counter seen or used; the next ballot exceeds it
	ballot  wire.Ballot // ballot of the current round
	grants  paxos.Tally // promises received in the current round
	own     wire.Batch
	found   wire.Vote    // highest vote that the promises reported; its value points into from
	from    *wire.Buffer // one reference to the Promise that reported found, or nil
	accept  *wire.Buffer // one reference to the Accept sent at ballot
}

// NewProposer returns a proposer whose ballots exceed used. Pass the highest ballot that the proposer may have used
// before or knows of, or 0 if there is none. For a process that is also an acceptor, that is its promised ballot.
func NewProposer(c Config, used wire.Ballot) *Proposer {
	c.check()
	return &Proposer{c: c, counter: used.Counter()}
}

// Propose starts a round for value at a ballot higher than any seen. The caller must not modify value until the round
// ends. The ballot is recorded before it is used, so that it is not reused after a restart.
func (p *Proposer) Propose(value wire.Batch) (o Out, err error) {
	if p.counter == math.MaxUint32 {
		return o, ErrBallots
	}
	p.forget()
	p.counter++
	p.ballot, p.phase, p.own = wire.NewBallot(p.counter, p.c.Self), Preparing, value
	p.grants.Reset(p.ballot) // promises from the previous round do not count in this one
	o.Records = append(o.Records, wire.SlotPromiseRecord(p.c.Cluster, p.c.Group, p.c.Self, p.ballot, Slot, 0, nil))
	o.add(p.Repeat())
	return o, nil
}

// Repeat resends the current request, because messages may be lost. In phase 1 it sends Prepare to the acceptors that
// have not promised. In phase 2 it sends Accept to all acceptors and learners.
func (p *Proposer) Repeat() (o Out) {
	switch p.phase {
	case Preparing:
		var to []wire.NodeID
		for i, n := range p.c.Acceptors {
			if !p.grants.Has(i) {
				to = append(to, n)
			}
		}
		o.send(&p.c, wire.Message{Kind: wire.KindPrepare, Scope: wire.ScopeSlot, Ballot: p.ballot}, to...)
	case Accepting:
		o.frame(p.accept, p.c.Acceptors)
		for _, n := range p.c.learners() {
			if p.c.acceptor(n) < 0 {
				o.frame(p.accept, []wire.NodeID{n})
			}
		}
	}
	return o
}

// Step handles Promise and Reject, and ignores other messages. It retains m's frame if it keeps a reported vote.
func (p *Proposer) Step(m *wire.Message) (o Out) {
	i := p.c.acceptor(m.From)
	if i < 0 || m.Group != p.c.Group || m.Ballot != p.ballot || p.phase == Idle {
		return o
	}
	switch {
	case m.Kind == wire.KindReject && m.Promised > p.ballot:
		p.counter = max(p.counter, m.Promised.Counter())
		p.forget()
	case m.Kind == wire.KindPromise && p.phase == Preparing:
		for v := range m.IterVotes().All() {
			p.see(v, m.Frame)
		}
		if p.grants.Add(m.Ballot, i) >= p.c.Quorums.Of(len(p.c.Acceptors)).Prepare {
			return p.propose()
		}
	}
	return o
}

// see keeps v if it is the highest vote reported so far.
func (p *Proposer) see(v wire.Vote, f *wire.Buffer) {
	if best := paxos.HigherVote(p.found, v); v.Slot == Slot && (p.from == nil || best.Ballot != p.found.Ballot) {
		p.from.Release()
		p.found, p.from = best, f.Retain()
	}
}

// propose starts phase 2 with the value of the highest reported vote, or with the proposer's own value if no vote was
// reported (P2c).
func (p *Proposer) propose() Out {
	value := p.own
	if p.from != nil {
		value = p.found.Value
	}
	p.accept = wire.NewAccept(len(value.Bytes()))
	p.accept.Append(value.Bytes())
	wire.SealAcceptIn(p.accept, p.c.Cluster, p.c.Group, p.c.Self, p.ballot, Slot, 0, wire.ScopeSlot)
	p.phase = Accepting
	return p.Repeat()
}

// forget ends the round.
func (p *Proposer) forget() {
	p.from.Release()
	p.accept.Release()
	p.from, p.accept, p.found, p.phase = nil, nil, wire.Vote{}, Idle
}

// Phase returns the state of the current round.
func (p *Proposer) Phase() Phase { return p.phase }

// Ballot returns the ballot of the latest round, or 0 if no round has started.
func (p *Proposer) Ballot() wire.Ballot { return p.ballot }

// Close releases the proposer's buffers.
func (p *Proposer) Close() { p.forget() }
