package adminapi

import "github.com/paxbench/paxbench/wire"

// This file defines what a node reports to "paxbench status" beyond its engine.Status, and compares the state
// hashes in the reports of several nodes.

// Op is the administrative operation that returns a Report.
const Op = "health"

// Report is a node's answer to Op, in JSON. Fields may be added, but never renamed or removed.
type Report struct {
	Run      uint64 `json:"run"`                 // distinguishes two processes that use the same node ID
	NotReady string `json:"not_ready,omitempty"` // the error from Node.Ready
	// Diverged says why a group refuses requests while no majority has the same state, and what to do about it.
	Diverged string `json:"diverged,omitempty"`
	// Waits says why the node is waiting for its peers before it starts, and what to do about it.
	Waits  string  `json:"waits,omitempty"`
	Links  []Link  `json:"links"`  // one for each other member and read replica
	Groups []Group `json:"groups"` // starting with group 1

	// Changed and NeedsAll decide whether a member can recover lost votes; see engine.Situation.
	Changed  bool `json:"changed,omitempty"`
	NeedsAll bool `json:"needs_all,omitempty"`
	// Verdict names the highest remedy.Verdict of any group.
	Verdict string `json:"verdict,omitempty"`
	// NeedsPeers reports that --accept-torn-tail would not end the recovery.
	NeedsPeers bool `json:"needs_peers,omitempty"`

	// Quorums lists the configurations that the groups have or are changing to.
	Quorums Quorums `json:"quorums,omitempty"`
	// Unfinished lists the membership changes that only some groups have made. It is empty unless the node knows every group.
	Unfinished []Unfinished `json:"unfinished,omitempty"`
	// Unsaved reports that files of a store are gone, so that the state may exist only in the running process.
	Unsaved bool `json:"unsaved,omitempty"`
	// Repairs lists the repairs whose files existed at the last status request.
	Repairs []Repair `json:"repairs,omitempty"`

	// Settings holds the flags of "paxbench serve" that a cluster's nodes usually share, by name. It leaves out those that
	// the node has yet to take from the cluster.
	Settings map[string]string `json:"settings,omitempty"`

	Joining []Joiner `json:"joining,omitempty"` // may include the reporting node

	// NoMembers reports that the node is joining, and has not learned who the members are.
	NoMembers bool `json:"no_members,omitempty"`
	// Dialer is set if a member of a cluster whose UUID this node does not have has dialed it.
	Dialer *Dialer `json:"dialer,omitempty"`
	Start  Start   `json:"start,omitzero"`

	Build  Build  `json:"build,omitzero"`
	Store  Store  `json:"store,omitzero"`
	Memory Memory `json:"memory,omitzero"`

	Resources []Resource `json:"resources,omitempty"`
	// RefusesGrowth reports that a store refuses to grow, because a quorum is short of a resource.
	RefusesGrowth bool `json:"refuses_growth,omitempty"`
}

// Dialer is a node with a confirmed cluster UUID that expects one of its peers at the reporting node's address.
type Dialer struct {
	Node wire.NodeID `json:"node"`
	UUID string      `json:"uuid"`
}

// Start holds the flags of "paxbench serve" that decide whether nodes with --join-via bootstrap a cluster.
type Start struct {
	AloneVia []string `json:"alone_via,omitempty"` // --join-via, if the node also has --start alone
	Rejoin   bool     `json:"rejoin,omitempty"`
}

// Repair is something that a node has done to its data. It is reported until the operator deletes its files.
type Repair struct {
	What  string `json:"what"`  // completes a sentence that begins with the node
	Files string `json:"files"` // a pattern for the shell
}

// Command is what "paxbench serve" adds to its node's reports. The functions may be nil.
type Command struct {
	Settings      func() map[string]string
	Waiting       func() error // why the node has not asked to be added yet
	StartsAlone   bool         // the node has joined, but would bootstrap a cluster on an empty directory
	AutoBootstrap bool         // the node has found no cluster at --join-via, and this start bootstraps one
	Start         Start

	// Benchmark turns off the watch over memory and disk space. It would change the settings that the record names, and its
	// commands would fail the audit. It also lifts the refusals of plain text and of a data directory in memory, and leaves
	// differing replicas to the audit.
	Benchmark bool

	NewObserver func() Observer // set only in a benchmark's node, which does not run serve
}

// Memory is the use of a node's memory budget.
type Memory struct {
	Budget int64        `json:"budget_bytes"`
	Used   int64        `json:"used_bytes"`
	Parts  []MemoryPart `json:"parts"`
}

// MemoryPart is the use of one part of the budget.
type MemoryPart struct {
	Name   string `json:"name"`
	Budget int64  `json:"budget_bytes"`
	Used   int64  `json:"used_bytes"`
}

// Store is the size of a node's state, summed over its groups. The metrics of the same names explain the fields.
type Store struct {
	Bytes        uint64  `json:"bytes"`
	DiskBytes    uint64  `json:"disk_bytes"`
	Keys         uint64  `json:"keys"`
	DeletedKeys  uint64  `json:"deleted_keys"`
	QuotaBytes   uint64  `json:"quota_bytes"`
	QuotaUsed    float64 `json:"quota_used_ratio"`
	SnapshotRoom uint64  `json:"snapshot_room_bytes"`
}

// Link is the state of the two connections between the reporting node and a peer.
type Link struct {
	Peer    wire.NodeID `json:"peer"`
	Addr    string      `json:"addr"`             // where the node dials the peer
	Error   string      `json:"error,omitempty"`  // why the node cannot send to the peer
	Reason  string      `json:"reason,omitempty"` // if one side rejects the other, the reason= value from its log
	Absent  bool        `json:"absent,omitempty"` // the error satisfies IsAbsent
	Inbound bool        `json:"inbound"`          // the peer has a connection to the node

	Lag Lag `json:"lag,omitzero"` // of the peer, in the groups that the node leads

	// Origin is set if the two nodes refuse each other because they started from different data. It is a digest of the
	// backup that the reporting node was restored from, or NoOrigin.
	Origin string `json:"origin,omitempty"`
}

// Lag is how far a node is behind, as its leader measures it. With several groups, each field is the maximum.
type Lag struct {
	Slots   wire.Slot `json:"slots"`   // chosen slots that the node lacks
	Seconds float64   `json:"seconds"` // time since the first of them was chosen
}

// Max returns the larger value of each field.
func (l Lag) Max(o Lag) Lag { return Lag{max(l.Slots, o.Slots), max(l.Seconds, o.Seconds)} }

// NoOrigin is the origin of a node that was not restored from a backup.
const NoOrigin = "none"

// Group is the state of one of the node's groups.
type Group struct {
	Members  wire.Slot `json:"members,omitempty"`  // the slot of the newest membership change that the node knows
	Changing bool      `json:"changing,omitempty"` // a membership change is in progress
	Busy     string    `json:"busy,omitempty"`     // see engine.Status.Busy

	// Samples holds recent state hashes, oldest first. The last one is the hash of the current state. Samples is empty
	// if the state machine is busy. Without an engine.Hasher they are hashes of the results, which need level 2.
	Samples []Sample `json:"samples,omitempty"`
	// Large reports that the typed state takes so long to hash that the samples may be late, or share no slot with a peer's.
	Large bool `json:"large,omitempty"`
}
