package paxos

import "github.com/paxbench/paxbench/wire"

// Output is what the replica wants done since the last Output. Every Frame in it carries one reference, which now
// belongs to the caller. The slices are valid until the next call on the replica.
type Output struct {
	Records  []wire.Record // to append to the log, in this order
	LastLSN  wire.LSN      // number of the last record handed out so far, Records included
	Messages []Outgoing
	Chosen   []Chosen    // slots newly in the chosen prefix, in slot order, without gaps
	Moved    []Moved     // values from Propose that left their slot
	Reads    []ReadReady // reads that may be answered, or have failed
	Events   []Event     // for logs, metrics and waiters
}

// Outgoing is a frame to a peer. Gate says what it waits for: 0, nothing; otherwise it may leave only when this
// replica's records up to that number are durable.
type Outgoing struct {
	To    wire.NodeID
	Frame *wire.Buffer
	Gate  wire.LSN
}

// Chosen is a slot whose value is known. Value is a view into Frame.
type Chosen struct {
	Slot   wire.Slot
	Ballot wire.Ballot // of this replica's vote for it: whoever proposed at that ballot in that slot proposed this value
	Own    bool        // independent instances: it is what Propose put there. With a leader the ballot says it
	Value  wire.Batch
	Frame  *wire.Buffer
}

// Moved says that a value from Propose is no longer under way in slot From. It was proposed again in slot To; 0: its
// outcome is unknown.
type Moved struct{ From, To wire.Slot }

// ReadReady answers Read: the state is fresh enough once every slot up to Slot is applied. If OK is false, leadership
// was lost.
type ReadReady struct {
	Token uint64
	Slot  wire.Slot
	OK    bool
}

// Outcome is the answer to Propose and Read.
type Outcome uint8

const (
	Taken     Outcome = iota // under way
	NotLeader                // not here: ask Status().Leader
	Busy                     // the window or the log is full, or applying lags too far behind
)

func (o Outcome) String() string { return [...]string{"taken", "not leader", "busy"}[o] }

// EventKind is what an Event tells of.
type EventKind uint8

const (
	EventLeading      EventKind = iota // this replica leads at Ballot; Slot is the barrier; Holes were filled, Reproposed finished
	EventLost                          // this replica no longer leads at Ballot, because of Reason
	EventFollowing                     // Peer leads at Ballot
	EventProbing                       // no leader is heard; asking whether an election could succeed
	EventPreparing                     // phase 1 at Ballot
	EventPeerBehind                    // Peer asked for slot Slot, which is only in a snapshot here
	EventDiskStall                     // this replica's disk has finished nothing for StallTicks
	EventSuspect                       // this replica may have forgotten votes, because of Reason, and does not vote
	EventCannotHeal                    // so many others are suspect that this replica cannot be healed
	EventHealed                        // this replica votes again
	EventProposing                     // this replica takes proposals (independent instances; fast rounds: at Ballot)
	EventResting                       // it no longer does, because of Reason; what is under way goes on
	EventDuel                          // this replica's ballot met a higher Ballot in Slot
	EventDisplaced                     // another value has Slot; this replica's goes to slot To
	EventFinishing                     // Slot was left open by others; this replica finishes it
	EventCollision                     // votes for several values in Slot at the fast Ballot (fast rounds, at the coordinator)
	EventContact                       // connect to Peer, at Addr
	EventChanging                      // this replica proposes a change of the membership in Slot
	EventMembers                       // the configuration of Slot was chosen; slots from To on are its
	EventInForce                       // the configuration of Slot is that of the next slot: To or later
	EventChanged                       // at a leader: a quorum of the members of Slot has learned what was decided before them; they decide from slot To on
	EventChangeFailed                  // ChangeMembers failed because of Reason; if it was proposed in a Slot, the change may still be made
	EventEngaged                       // at a leader: auxiliary nodes are asked to vote, from Slot on
	EventReleased                      // at a leader: they are no longer asked, from Slot on
	EventForgot                        // at an auxiliary: its votes up to Slot are no longer needed
	EventRemoved                       // this replica is no longer a member: the configuration of Slot decides slots from To on
	EventDispute                       // another replica has learned other values up to Slot; this one doesn't vote until a majority has told theirs
	EventAstray                        // Peer has learned other values up to Slot than a majority, this replica among them
)

var eventNames = [...]string{
	"leading", "lost leadership", "following", "probing", "preparing", "peer behind", "disk stall", "suspect", "cannot heal", "healed",
	"proposing", "not proposing", "duel", "displaced", "finishing", "collision",
	"contact", "changing members", "members chosen", "members in force", "members changed", "members not changed",
	"auxiliaries engaged", "auxiliaries released", "votes forgotten", "removed", "dispute", "astray",
}

func (k EventKind) String() string { return eventNames[k] }

// Event is something that happened, for people and counters. Nothing in the protocol depends on it.
type Event struct {
	Kind       EventKind
	Ballot     wire.Ballot
	Peer       wire.NodeID
	Slot       wire.Slot
	To         wire.Slot
	Holes      int
	Reproposed int
	Reason     string
	Addr       string // EventContact
	Trial      bool   // EventContact: call Peer only there, to find out whether it is at Addr
}

// Role is what a replica is doing about leadership.
type Role uint8

const (
	Follower Role = iota
	Probing
	Preparing
	Leader
	Proposer // independent instances: taking proposals
)

func (r Role) String() string {
	return [...]string{"follower", "probing", "preparing", "leader", "proposer"}[r]
}

// Status is a copy of a replica's state for those outside.
type Status struct {
	Role     Role
	Leader   wire.NodeID // 0: not known
	Ballot   wire.Ballot // own ballot when preparing or leading, else the leader's
	Promised wire.Ballot
	Chosen   wire.Slot // chosen prefix
	Heard    wire.Slot // up to here slots are chosen, as others say; it may be behind Chosen
	Applied  wire.Slot
	Trimmed  wire.Slot // slots up to here are only in a snapshot
	Last     wire.Slot // highest slot with a vote, or Trimmed; independent instances: that is known to be in use
	Alone    bool      // leader: no quorum has answered its last heartbeats
	InFlight int       // slots proposed here and not yet in the chosen prefix
	Window   int
	Reads    int   // that wait for a quorum to confirm that this replica leads
	LogBytes int64 // bytes of the frames of the slots above Trimmed

	EvictedBytes int64 // of LogBytes: only on the disk
	AheadBytes   int64 // of LogBytes: above the chosen prefix
	PromiseBytes int64 // bytes of the promises collected

	Suspect     string // why this replica does not vote; empty: it does
	Healing     int    // suspect: nodes that have told all they know
	HealQuorum  int    // suspect: how many have to
	Incarnation uint64 // 0: never healed

	Auxiliary bool // it is an auxiliary node
	Engaged   bool // leader: auxiliary nodes are asked to vote
	Voted     bool // it has voted for something, or knows of something that was chosen

	Members wire.Slot // in which the newest configuration was chosen; 0: that of the founding
	Removed bool      // it is no member any more
	Replica bool      // it is a read replica: it does not vote

	Ignored uint64 // messages dropped: senseless ballots, slots or senders
	Stale   uint64 // messages refused because of a higher promise
	Resent  uint64 // Accept frames sent again
	Leased  uint64 // Prepares not answered because of a lease granted to another

	LeaseUntil int64 // leader: until when it holds the lease, by the time of Clock; 0: it does not

	Refused uint64 // values refused because the log was full (Config.LogBytesMax, AheadBytesMax)

	Basic  BasicStats // independent instances
	Fast   FastStats  // fast rounds
	Taking bool       // fast rounds: proposals are taken here
}

// FastStats counts what happened in fast rounds. Won and Displaced are counted on the proposers, the rest on the
// coordinator.
type FastStats struct {
	Fast       uint64 // of Won: those that this replica saw chosen by a fast quorum
	Won        uint64 // slots chosen with the value that Propose put there
	Displaced  uint64 // values that had to go to another slot
	Collisions uint64 // slots with votes for several values
	Recovered  uint64 // slots recovered at the classic ballot
	Prepared   uint64 // of Recovered: those that needed promises for the slot alone
	Holes      uint64 // of Prepared: those that got a no-op
	HoleTicks  uint64 // sum of the ticks from the last sign of life in a hole to its recovery
}

// BasicStats counts what happened to the instances of this replica, in ModeBasic.
type BasicStats struct {
	Rounds    uint64 // ballots begun
	Duels     uint64 // ballots given up for a higher one
	Won       uint64 // slots chosen with the value that Propose put there
	Displaced uint64 // values that had to go to another slot
	Holes     uint64 // slots of others finished here, with a found value or a no-op
	HoleTicks uint64 // sum of the ticks from the last sign of life in such a slot until it was chosen
}
