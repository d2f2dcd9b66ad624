package paxos

import "github.com/paxbench/paxbench/wire"

// mode is the part of the protocol that differs between the Paxos variants in multi.go, basic.go and fast.go. A mode
// drives the roles, and its step function lists the messages it handles.
type mode interface {
	start() // called once the roles are set up

	// These methods receive the replica's inputs.
	propose(accept *wire.Buffer) (wire.Slot, Outcome)
	read(token uint64) Outcome
	transfer(to wire.NodeID) (Outcome, error)
	tick()
	valid(m *wire.Message) bool // reports whether m's ballot and scope are valid in this mode
	step(m *wire.Message, from int)
	recorded(o ownRecord) // called when one of our own votes or per-slot promises becomes durable
	skipTo(s wire.Slot)   // called before a snapshot replaces the slots up to s

	// The learner, the read queue and the proposer call these methods.
	learnerMode
	readMode
	lead(found []foundVote) // called when phase 1 for all slots succeeds, with the votes it found

	// These methods concern passive replicas. A replica is passive while it may have lost votes (vote_recovery.go) or
	// may have learned wrong values (divergence.go).
	suspend()               // ends our proposals when the replica becomes passive
	listen(m *wire.Message) // handles messages while the replica is not voting; only learns chosen values
	// rejoin returns the ballot to promise after recovery, given the peers' highest promise.
	rejoin(promised wire.Ballot) wire.Ballot
	uncount(i int) // discards the promises and votes of node i, which has lost them

	// These methods produce the replica's outputs.
	output()                 // called just before Output returns
	status(st Status) Status // by value, because a pointer would escape to the heap
	heldLease() Lease
	canQuiesce(up []wire.NodeID) bool
	close()
}

func newMode(r *Replica) mode {
	switch r.c.Mode {
	case ModeBasic:
		return &basic{perSlot: newPerSlot(r)}
	case ModeFast:
		return newFast(r)
	}
	return multi{r}
}
