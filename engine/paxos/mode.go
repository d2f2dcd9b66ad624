package paxos

import "github.com/paxbench/paxbench/wire"

// mode is what tells the algorithms apart: multi.go, basic.go and fast.go. A mode directs the roles, and its step
// function lists its messages.
type mode interface {
	start() // the roles are set up

	// Inputs, while the replica is active.
	propose(accept *wire.Buffer) (wire.Slot, Outcome)
	read(token uint64) Outcome
	transfer(to wire.NodeID) (Outcome, error)
	tick()
	sensible(m *wire.Message) bool // whether m's ballot and scope fit the algorithm
	step(m *wire.Message, from int)
	recorded(o ownRecord) // one of our own votes, or promises for a single slot, is durable
	skipTo(s wire.Slot)   // a snapshot is about to replace the slots up to s

	// Calls from the roles.
	learnerMode
	readMode
	lead(found []foundVote) // phase 1 for all slots has succeeded, and found these votes

	// A replica is passive while it may have forgotten something (suspect.go), or learned something wrong (dispute.go).
	suspend()                                // it becomes passive: its proposals end
	listen(m *wire.Message)                  // meanwhile: learn what is chosen, and nothing else
	rejoin(promised wire.Ballot) wire.Ballot // healed: what to promise, when others know of promises up to this one
	uncount(i int)                           // node i has forgotten: its promises and votes no longer count

	// Outputs.
	output() // the output is about to be handed out
	status(st *Status)
	heldLease() Lease
	restful(up []wire.NodeID) bool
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
