package single

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Learner finds out which value was chosen, by counting votes or by asking another learner. It needs no disk, because
// it can learn the value again after a restart.
type Learner struct {
	c      Config
	votes  paxos.Tally  // votes at the highest ballot seen
	frame  *wire.Buffer // one reference to the value proposed at the highest ballot, or nil
	ballot wire.Ballot  // ballot of the value in frame
	chosen bool         // whether the value in frame is chosen
}

// NewLearner returns a learner that has not learned a value yet.
func NewLearner(c Config) *Learner {
	c.check()
	return &Learner{c: c}
}

// Step handles Accept (which carries the value), Accepted (a vote), Fetch (another learner's request) and Learn (the
// reply to Fetch). It ignores other messages. It retains m's frame if it keeps the value.
func (l *Learner) Step(m *wire.Message) (o Out) {
	if m.Group != l.c.Group || m.Slot != Slot {
		return o
	}
	switch m.Kind {
	case wire.KindAccept:
		if m.Ballot.Node() == m.From {
			l.keep(m)
			l.checkChosen()
		}
	case wire.KindAccepted:
		if i := l.c.acceptor(m.From); i >= 0 {
			if m.Ballot > l.votes.Ballot() {
				l.votes.Reset(m.Ballot)
			}
			l.votes.Add(m.Ballot, i)
			l.checkChosen()
		}
	case wire.KindLearn:
		l.keep(m)
		l.chosen = true
	case wire.KindFetch:
		if v, ok := l.Chosen(); ok {
			o.send(&l.c, wire.Message{Kind: wire.KindLearn, Ballot: l.ballot, Value: v}, m.From)
		}
	}
	return o
}

// keep stores m's value unless the stored value has a higher ballot. A chosen value is never replaced, because every
// higher ballot proposes the same value (P2b).
func (l *Learner) keep(m *wire.Message) {
	if !l.chosen && m.Ballot >= l.ballot {
		f := m.Frame.Retain()
		l.frame.Release()
		l.frame, l.ballot = f, m.Ballot
	}
}

// checkChosen marks the stored value as chosen if a quorum voted at one ballot and the value was proposed at that
// ballot or a higher one.
func (l *Learner) checkChosen() {
	if l.frame != nil && l.ballot >= l.votes.Ballot() && l.votes.Size() >= l.c.Quorums.Of(len(l.c.Acceptors)).Accept {
		l.chosen = true
	}
}

// Ask requests the chosen value from the other learners.
func (l *Learner) Ask() (o Out) {
	for _, n := range l.c.learners() {
		if n != l.c.Self {
			o.send(&l.c, wire.Message{Kind: wire.KindFetch, Until: Slot}, n)
		}
	}
	return o
}

// Chosen returns the chosen value, which is valid until Close. ok is false if the value is not known yet.
func (l *Learner) Chosen() (v wire.Batch, ok bool) {
	if !l.chosen {
		return v, false
	}
	return wire.TrustedValue(l.frame), true
}

// Close releases the value.
func (l *Learner) Close() {
	l.frame.Release()
	l.frame, l.chosen = nil, false
}
