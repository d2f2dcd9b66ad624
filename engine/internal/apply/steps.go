package apply

import (
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/paxos"
)

// Steps lets a simulator run an Applier one item at a time.
type Steps struct {
	a      *Applier
	chosen func(paxos.Chosen)
	items  []item // items taken from the mailbox but not yet handled
}

// Steps returns a stepper for a, as an alternative to calling a.Step. It passes each slot to chosen before applying it.
func (a *Applier) Steps(chosen func(paxos.Chosen)) *Steps { return &Steps{a: a, chosen: chosen} }

// Due reports whether the applier has something to do.
func (s *Steps) Due() bool {
	items, _ := s.a.box.Len()
	return items+len(s.items) > 0
}

// Step handles the next item.
func (s *Steps) Step() {
	if len(s.items) == 0 {
		s.items = s.a.box.Swap(nil)
	}
	if len(s.items) == 0 {
		return
	}
	it := s.items[0]
	s.items = s.items[1:]
	if it.kind == itemChosen && it.chosen.Slot > s.a.applied {
		s.chosen(it.chosen)
	}
	s.a.handle(&it)
	if len(s.items) == 0 {
		s.a.reportProgress()
	}
}

// Hang simulates the start or the end of a state machine call that hangs.
func (s *Steps) Hang(stuck bool) {
	if s.a.turn.Store(0); stuck {
		s.a.turn.Store(1)
	}
}

// Sessions returns the session table.
func (s *Steps) Sessions() *session.Table { return s.a.sessions }

// StateHash returns the state machine's hash, or 0 if it is not a Hasher.
func (s *Steps) StateHash() uint64 {
	if h, ok := s.a.sm.(api.Hasher); ok {
		return h.StateHash()
	}
	return 0
}

// ResultBytes returns the memory that is held for the results of Apply.
func (s *Steps) ResultBytes() int { return cap(s.a.replies.Bytes) }

// WaitingReads returns the number of read batches whose slot is not applied yet.
func (s *Steps) WaitingReads() int { return len(s.a.Reader.waiting) }

// Close drops the unfinished items and releases the applier, which must have been closed.
func (s *Steps) Close() {
	for i := range s.items {
		s.a.drop(&s.items[i])
	}
	s.items = nil
	s.a.Release()
}

// UUID returns the confirmed cluster UUID, from which session IDs are derived, or 0 if there is none.
func (s *Steps) UUID() uint64 {
	if !s.a.uuid.Confirmed {
		return 0
	}
	return s.a.uuid.Number
}
