package replica

import (
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// While the leader holds a lease (paxos/lease.go), it answers lease reads from its applied state without sending any
// message. These reads bypass the loop:
//
//	connection   loads the lease's ballot and slot                      (Group.route)
//	applier      waits until that slot is applied                       (Applier.handle)
//	             queries the state machine
//	             loads the lease's expiry time, then reads the clock    (Applier.byLease)
//	             falls back to a quorum read if the lease has expired or changed
//
// The clock is read last because the process may be paused at any moment (docs/reference/faults.md F9). After a pause
// before the clock read, the lease is seen to have expired. After a later pause, the answer was still correct at some
// point while the client was waiting.

// Lease is the lease as published by the loop. The loop publishes it in every iteration before sending any
// message. Local readers therefore see a change to the lease before any message can elect another leader or announce a
// new slot.
//
// The fields need no lock because of the order of access. When the ballot changes, the loop first sets s.until to 0. It
// then stores s.from, s.ballot and s.until, in that order. A reader loads s.ballot and then s.from when it starts, and
// s.until and then s.ballot when it finishes. If both ballots are equal, the expiry time belongs to that ballot's
// lease.
type Lease struct {
	clock interface{ LeaseTime() int64 }

	ballot aligned.Uint64 // the leader's ballot, or 0 if there is no lease
	from   aligned.Uint64 // the slot that must be applied before a read
	until  aligned.Int64  // expiry time, on the Host.LeaseTime clock
}

func (s *Lease) publish(l paxos.Lease) {
	if s.ballot.Load() != uint64(l.Ballot) {
		s.until.Store(0)
	}
	s.from.Store(uint64(l.From))
	s.ballot.Store(uint64(l.Ballot))
	s.until.Store(l.Until)
}

// Current returns the lease's ballot and the slot that must be applied before a query is answered. ok is false if there
// is no lease.
//
// Reading the clock costs more than a typical query. So if the slot is already applied, Current does not check whether
// the lease has expired. The applier always makes that check before it answers.
func (s *Lease) Current(applied wire.Slot) (b wire.Ballot, from wire.Slot, ok bool) {
	b = wire.Ballot(s.ballot.Load())
	from = wire.Slot(s.from.Load())
	return b, from, b != 0 && from <= applied || s.Holds(b)
}

// Holds reports whether the lease of ballot b holds now.
func (s *Lease) Holds(b wire.Ballot) bool {
	until := s.until.Load()
	if b == 0 || wire.Ballot(s.ballot.Load()) != b {
		return false
	}
	return s.clock.LeaseTime() < until || plant.Is(plant.LeaseNotRechecked)
}

// From returns the slot that must be applied before a read.
func (s *Lease) From() wire.Slot { return wire.Slot(s.from.Load()) }

// Load returns the lease's fields. They are consistent only between two iterations of the loop.
func (s *Lease) Load() paxos.Lease {
	return paxos.Lease{Ballot: wire.Ballot(s.ballot.Load()), Until: s.until.Load(), From: s.From()}
}
