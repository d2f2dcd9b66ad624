package engine

import (
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Status is a replica's state. Applied, Commands, Sessions and StateHash are of one moment, unless Busy is set; the other fields may be a little
// older or newer. Its JSON is the answer to the clients' "status" operation; fields are only ever added.
type Status struct {
	Node      wire.NodeID  `json:"node"`
	Group     wire.GroupID `json:"group"`
	Role      string       `json:"role"`   // follower, probing, preparing, leader, proposer, auxiliary; replica: see ReadReplica; suspect: see Suspect; closed
	Leader    wire.NodeID  `json:"leader"` // 0: not known
	Ballot    wire.Ballot  `json:"ballot"`
	Promised  wire.Ballot  `json:"promised"`
	Chosen    wire.Slot    `json:"chosen"` // chosen prefix
	Applied   wire.Slot    `json:"applied"`
	Trimmed   wire.Slot    `json:"trimmed"` // slots up to here are only in a snapshot
	LastSlot  wire.Slot    `json:"last_slot"`
	Snapshot  wire.Slot    `json:"snapshot"`   // newest on the disk
	StateHash string       `json:"state_hash"` // hexadecimal; empty if the state machine has none
	Commands  uint64       `json:"commands"`   // executed since the group's first slot, on any replica
	Sessions  int          `json:"sessions"`
	InFlight  int          `json:"in_flight"`           // slots proposed here and not learned
	Window    int          `json:"window"`              // limit of InFlight, as of the last tick
	LogBytes  int64        `json:"log_bytes"`           // of log above Trimmed
	Ignored   uint64       `json:"ignored"`             // senseless messages
	Stale     uint64       `json:"stale"`               // messages refused because of a higher promise
	Resent    uint64       `json:"resent"`              // Accept frames sent again
	Mode      string       `json:"mode"`                // multi, basic
	Auxiliary bool         `json:"auxiliary,omitempty"` // it is an auxiliary node: Applied and what belongs to it stay 0
	Engaged   bool         `json:"engaged,omitempty"`   // of a leader: auxiliary nodes are asked to vote
	Removed   bool         `json:"removed,omitempty"`   // it is no member any more

	// EvictedBytes is the part of LogBytes that is only on the disk. The rest is in memory too.
	EvictedBytes int64 `json:"evicted_bytes,omitempty"`

	// ReadReplica: it learns what is chosen, and neither votes nor leads.
	ReadReplica bool `json:"read_replica,omitempty"`

	AuxiliaryNodes string `json:"auxiliary_nodes,omitempty"` // those of the cluster, by id, as in "4,5"

	// Waiting says why this node's log cannot be written for now: a full disk, for example. Until it can, the node neither votes nor accepts
	// commands. Empty: the log is written.
	Waiting string `json:"waiting,omitempty"`

	// Suspect says why this replica does not vote; empty: it does. It votes again when HealQuorum other nodes have told it what it may have
	// forgotten; so far Healing have. Incarnation counts how often it has been healed.
	Suspect     string `json:"suspect,omitempty"`
	Healing     int    `json:"healing,omitempty"`
	HealQuorum  int    `json:"heal_quorum,omitempty"`
	Incarnation uint32 `json:"incarnation,omitempty"`

	// SnapshotError says why the last snapshot failed; empty: it did not. It is tried again, and the log grows until one succeeds. LogFull: the
	// log has reached its bound, or, at a leader, the logs of too many others have. Then no command is accepted until a snapshot succeeds.
	SnapshotError string `json:"snapshot_error,omitempty"`
	LogFull       bool   `json:"log_full,omitempty"`

	// Busy names the call that the state machine has not returned from for a second or more. StateHash is then not known. Empty: it answers.
	Busy string `json:"busy,omitempty"`

	// Heard is the last slot of which this replica knows, from others as well, that it and all before it are chosen. What is not applied of them is
	// how far it lags.
	Heard wire.Slot `json:"heard,omitempty"`

	// LastID is the highest id that a member ever had. A node that is added needs a higher one.
	LastID wire.NodeID `json:"last_id,omitempty"`

	// FixedMembers: the members cannot be changed, with the settings that the cluster runs with. Needed is how many of them must vote to
	// elect a leader and to choose.
	FixedMembers bool `json:"fixed_members,omitempty"`
	Needed       int  `json:"needed,omitempty"`

	NodeStatus
}

// statusPatience is how long a status waits for the state machine.
const statusPatience = time.Second

// Status returns the group's state. It waits a second at most for a state machine that is busy, and then leaves out what only that one knows
// (Status.Busy).
func (g *Group) Status() Status {
	ch := make(chan Status, 1)
	g.readStatus(func(s Status) { ch <- s })
	return <-ch
}

// readStatus calls fn with the state, once, on a goroutine that others wait for.
//
// It is the state after everything that waits to be executed now, if that takes no longer than half of statusPatience. Else it is the state
// as soon as a call of the state machine returns, and if none does in time, what is known without it.
func (g *Group) readStatus(fn func(Status)) {
	q := &statusQuestion{}
	a, about := g.applier, g.node.about(g)
	late := false
	q.timer = time.AfterFunc(time.Hour, func() {
		switch {
		case !late:
			late = true
			a.asked.press(q)
			q.timer.Reset(statusPatience / 2)
		case a.asked.forget(q):
			fn(g.statusNow(nil, a.busyWith()).of(about))
		}
	})
	q.fn = func(a *applyState) {
		q.timer.Stop()
		fn(g.statusNow(a, "").of(about))
	}
	a.asked.add(q)
	a.put(applyItem{kind: applyStatus, status: q})
	q.timer.Reset(statusPatience / 2) // not before it is asked, or there would be nothing to forget
}

// statusNow returns the group's state, with the applier's part of it; a nil: the applier has ended or is busy with a call.
func (g *Group) statusNow(a *applyState, busy string) Status {
	g.statusMu.Lock()
	c := g.status
	g.statusMu.Unlock()
	s := Status{
		Node: g.node.c.Node, Group: g.id, Role: c.Role.String(), Leader: c.Leader, Ballot: c.Ballot,
		Promised: c.Promised, Chosen: c.Chosen, Applied: wire.Slot(g.applied.Load()), Trimmed: c.Trimmed,
		LastSlot: c.Last, Snapshot: g.snapshots.Newest(), InFlight: c.InFlight, Window: int(g.windowNow.Load()), LogBytes: c.LogBytes,
		Ignored: c.Ignored, Stale: c.Stale, Resent: c.Resent, Mode: g.node.c.Mode.String(),
		Auxiliary: c.Auxiliary, Engaged: c.Engaged, Waiting: g.node.waiting.String(), Removed: c.Removed, ReadReplica: c.Replica,
		Suspect: c.Suspect, Healing: c.Healing, HealQuorum: c.HealQuorum, Incarnation: uint32(c.Incarnation >> 32),
		Commands: g.commands.Load(), Sessions: int(g.sessions.Load()), Busy: busy,
		SnapshotError: g.snapshots.Fault(), LogFull: g.logFull.Load(),
	}
	core := g.node.c.paxos(g.id).WithDefaults()
	s.FixedMembers = core.Fixed() != ""
	if configs := g.members.Load().configs; len(configs) > 0 {
		now := configs[len(configs)-1]
		q := core.Quorums.Of(len(now.Members))
		s.LastID, s.Needed = now.Last, max(q.Prepare, q.Accept)
	}
	if len(g.node.c.Auxiliary) > 0 {
		s.AuxiliaryNodes = paxos.FormatAuxiliary(g.node.c.Auxiliary)
	}
	if s.Auxiliary {
		s.Role = "auxiliary"
	}
	if s.ReadReplica {
		s.Role = "replica"
	}
	if s.Suspect != "" {
		s.Role = "suspect"
	}
	if g.node.down() {
		s.Role, s.Leader, s.InFlight = "closed", 0, 0
	}
	if a != nil {
		s.Applied, s.Commands, s.Sessions = a.applied, a.commands, a.sessions
		if a.hashed {
			s.StateHash = hashString(a.hash)
		}
	}
	s.Chosen = max(s.Chosen, s.Applied)
	s.Heard, s.EvictedBytes = max(c.Heard, s.Chosen), c.EvictedBytes
	return s
}

func hashString(h uint64) string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, h))
}
