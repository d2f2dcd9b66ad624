package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// NodeID identifies a node (a process) in a cluster. 0 means no node.
type NodeID uint32

// GroupID identifies a group, which is one replicated log. Groups are numbered from 1, and 0 means no group.
type GroupID uint32

// ClusterID identifies a cluster. Every frame, log segment and snapshot carries it, so that data from different
// clusters is never mixed up.
type ClusterID uint64

// Slot is a position in a group's log, like a Raft log index. Slots are numbered from 1, and 0 precedes the first slot.
type Slot uint64

// LSN is a log sequence number: the number of records appended so far. 0 precedes the first record.
type LSN uint64

// SessionID identifies a client session within a group. It is slot<<16 | index, the position of the block that opened
// the session. A slot is chosen only once, so an ID is never reused, even after its session is evicted.
type SessionID uint64

// Seq is the sequence number of a command within its session, starting at 1.
type Seq uint64

// NewSessionID returns the ID of the session opened by block i of the batch chosen in slot s.
func NewSessionID(s Slot, i int) SessionID {
	if s == 0 || s > SlotMax || i < 0 || i >= BatchBlocksMax {
		panic(fmt.Sprintf("BUG: wire: session opened by block %d of slot %d", i, s))
	}
	return SessionID(uint64(s)<<16 | uint64(i))
}

// Ballot is a Paxos proposal number, similar to a Raft term, encoded as counter<<32 | node. 0 means no ballot. Ballots
// are ordered by counter and then by node, so different nodes never use the same ballot (Paxos Made Simple, section
// 2.2).
type Ballot uint64

// NewBallot returns the ballot with the given counter and owner.
func NewBallot(counter uint32, node NodeID) Ballot {
	return Ballot(uint64(counter)<<32 | uint64(node))
}

// Scope specifies which slots the ballot of a Prepare or Accept applies to.
type Scope uint8

const (
	ScopeRange Scope = iota // the message's slot and all later slots; the acceptor promises them all
	ScopeSlot               // only the message's slot (independent instances, Fast Paxos recovery)
	ScopeAny                // Accept only: any node's value, at a fast ballot prepared for a range of slots
	scopeEnd
)

var scopeNames = [scopeEnd]string{"range", "slot", "any"}

func (s Scope) String() string {
	if s < scopeEnd {
		return scopeNames[s]
	}
	return fmt.Sprintf("Scope(%d)", uint8(s))
}

// LeaseStep is the type of a Lease message; see engine/internal/lease.
type LeaseStep uint8

const (
	LeasePrepare  LeaseStep = iota // Ballot's owner asks for permission to propose a lease
	LeasePromise                   // promises to reject lower ballots; Owner is the current holder, or 0
	LeasePropose                   // asks to grant the lease to Owner for Span nanoseconds
	LeaseAccepted                  // the lease is granted
	LeaseReject                    // rejects the request, because Promised is a higher ballot
	LeaseRelease                   // Owner releases the lease that was granted at Ballot
	leaseStepEnd
)

var leaseStepNames = [leaseStepEnd]string{"prepare", "promise", "propose", "accepted", "reject", "release"}

func (s LeaseStep) String() string {
	if s < leaseStepEnd {
		return leaseStepNames[s]
	}
	return fmt.Sprintf("LeaseStep(%d)", uint8(s))
}

// Counter returns the ballot's round number.
func (b Ballot) Counter() uint32 { return uint32(b >> 32) }

// Node returns the node that owns the ballot.
func (b Ballot) Node() NodeID { return NodeID(uint32(b)) }

// valid reports whether b is zero or has an owner.
func (b Ballot) valid() bool { return b == 0 || b.Node() != 0 }

// UnmarshalJSON reads a number, or the string of digits that 'paxbench status' prints for a ballot from 2^53 on.
func (b *Ballot) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	n, err := strconv.ParseUint(strings.Trim(string(text), `"`), 10, 64)
	if err != nil {
		return fmt.Errorf("wire: ballot: %w", err)
	}
	*b = Ballot(n)
	return nil
}

// String formats the ballot as "counter.node", as in logs and traces. The zero ballot is "-".
func (b Ballot) String() string {
	if b == 0 {
		return "-"
	}
	return fmt.Sprintf("%d.%d", b.Counter(), uint32(b.Node()))
}
