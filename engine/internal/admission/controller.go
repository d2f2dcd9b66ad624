// Package admission decides whether a node may vote, and which peers it listens to. A node has one Controller, which owns
// all the state behind those decisions:
//
//	votes.go       for each group, whether the node may have lost votes
//	handshake.go   the identity handshake, and the cluster UUID
//	members.go     what the handshake knows about the members, and the checks before they change
//	order.go       the rule that a node is added to group 1 first
//	invitation.go  the invitations that let joining nodes take part
//	rejoin.go      the invitations into single groups, for a node that has lost its data while it was joining
//	levels.go      the cluster's level and state machine version
//	schema.go      the check of a typed state machine's build
//	fence.go       stopping a node that has started a second cluster
//	hashes.go      the comparison of the replicas' hashes
//	verdict.go     what a replica does if they differ, and with verdict_file.go what a restart remembers
//	frames.go      the messages that all of this sends and receives
//	step.go        the periodic work
//
// Package identity makes and stores the decisions of a handshake. The Controller supplies its inputs and carries out its
// actions. Step uses its Host's clock, and starts no goroutine in a simulation, so the simulator runs the same code as a
// real node.
package admission

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Host is what a Controller needs from its node. Only Ready may call back into the Controller.
type Host interface {
	// Now returns the monotonic time in nanoseconds.
	Now() int64
	// Ready returns nil if the node has caught up, and so knows all the members.
	Ready() error
	// Send sends a message to a peer.
	Send(to wire.NodeID, m *wire.Message)
	// Discard drops the frames that wait for a connection.
	Discard()
	// Disconnect closes the connections with a peer, which forces a new handshake.
	Disconnect(peer wire.NodeID)
	// Fence stops the node as a second cluster, and keeps it from starting on this directory again.
	Fence(why string)
	// Outvoted does the same for a node whose state in a group differs from a majority's.
	Outvoted(g wire.GroupID, why string)
}

// Group is what a Controller needs from one of the node's groups. No method blocks.
type Group interface {
	Members() *replica.Members
	Leader() wire.NodeID
	Removed() bool // the replica knows that this node has been removed
	Applied() wire.Slot
	LastSlot() wire.Slot // the end of the log
	Version() int        // the state machine version that is in force

	// These methods are documented at apply.Applier.
	NextStamp() apply.Stamp
	LacksSchema() bool

	// Build is called only after UseSchema.
	Build() Build

	// VotesLost puts the replica into recovery before it handles another frame.
	VotesLost(why string)
	// NeverMember ends the recovery of a replica that the group has never had as a member.
	NeverMember()
	// Dismiss tells the replica that this node has been removed.
	Dismiss()
	// Propose proposes a directive, and calls done once it has succeeded or failed.
	Propose(d wire.Directive, done func())
	// Barrier calls fn once a quorum has confirmed that this node leads, and never if that fails.
	Barrier(fn func())
	// ReadBarrier is like Barrier, but a follower asks its leader.
	ReadBarrier(fn func())

	// Sample calls fn with the replica's recent hashes, unless the state machine hangs. urgent says that a node waits for
	// the comparison.
	Sample(urgent bool, fn func([]adminapi.Sample))
	// Saving records in the log that the slots up to s are chosen.
	Saving(s wire.Slot)

	// These methods are documented at apply.Hashes, and ExpectHash at apply.Replay.Expect.
	Divergence() *apply.Divergence
	SetDivergence(*apply.Divergence)
	ExpectHash(want adminapi.Sample, inLog bool, file string)
}

// Config holds a node's settings, after its log has been opened. Package engine documents most of them.
type Config struct {
	Node                        wire.NodeID
	Nodes                       []wire.NodeID // the configured members
	Join, Bootstrap, Unattended bool
	AwaitsInit                  bool // no start flag was given; Unattended is then set too
	Requested                   bool // a start flag asks for a cluster to be created
	AcceptTornTail              bool // see engine.Config
	StartsAlone                 bool // the node bootstraps a single-node cluster whenever its directory is empty
	AutoBootstrap               bool // the serve command has decided on this bootstrap, which then counts as unattended
	Auxiliary                   bool
	AuxiliaryNodes              []wire.NodeID
	Simulated                   bool
	Audited                     bool          // a benchmark reports a divergence, so the node goes on serving
	HashInterval                time.Duration // the default is 5 s

	Quorums        paxos.Quorums
	RecoveryQuorum int  // see identity.Config
	CannotRecover  bool // see identity.Config

	RunID      uint64 // identifies this run of the process; it is 0 if the transport has no handshake
	Descriptor *identity.Agreement
	FS         vfs.FS
	Dir        string
	Home       string        // see identity.Config
	Random     func() uint64 // see identity.Config
	Log        *slog.Logger
}

// Controller decides whether a node takes part in its cluster. After Started, it is safe for concurrent use, but only one
// goroutine may call Step.
type Controller struct {
	c      Config
	host   Host
	groups []*group // indexed by group ID - 1

	// Exactly one of these is set, depending on whether the transport has a handshake.
	registry *identity.Registry
	exchange *identity.Exchange

	olderClock    atomic.Bool                     // at the last exchange of descriptors, a member had shown a level below feature.QuorumTime
	confirmed     atomic.Pointer[identity.Levels] // the offer whose read barrier has passed; see confirm
	votes         votes
	confirmations confirmations
	catchUps      catchUps
	schedule      schedule
	file          verdictFile
	divergences   atomic.Int32 // the number of groups in which no majority has decided one
	lastDial      atomic.Pointer[dial]
	warnedGrown   atomic.Bool

	changes     atomic.Uint32 // the number of calls to MembersChanged
	replicaList atomic.Pointer[replicaList]

	bootstrappedAt atomic.Int64 // by Host.Now; see noteBootstrap

	build buildCheck
}

// group is a Controller's state for one group.
type group struct {
	Group
	id     wire.GroupID
	state  State // guarded by votes.mu
	hashes hashes
	canary canary

	proposing atomic.Bool // a proposal of the version is in flight
}

// Open loads or creates the node's identity. The caller then adds the groups, loads their data and calls Started.
func Open(c Config, host Host) (*Controller, error) {
	c.HashInterval = cmp.Or(c.HashInterval, hashInterval)
	a := &Controller{c: c, host: host}
	opened := host.Now()
	a.bootstrappedAt.Store(opened)
	a.schedule.start(opened)
	a.file.writing = make(chan struct{}, 1)
	if c.RunID == 0 {
		a.exchange = identity.NewExchange(c.Node, c.FS, c.Descriptor)
		return a, nil
	}
	if err := c.FS.MkdirAll(c.Dir); err != nil {
		return nil, fmt.Errorf("engine: make directory: %w", err)
	}
	ic := identity.Config{
		Node: c.Node, Joining: c.Join, RecoveryQuorum: c.RecoveryQuorum, Descriptor: c.Descriptor, Loading: true,
		FS: c.FS, File: filepath.Join(c.Dir, datadir.IdentityFile), Home: c.Home, Random: c.Random, Vouched: c.AcceptTornTail,
		Member: a.isMember, StartRecovery: a.StartRecovery, Cluster: a,
		CannotRecover: c.CannotRecover,
	}
	// A restore asks for a new cluster too, which may have to start without some of its members.
	restored := c.Descriptor != nil && c.Descriptor.Stored.Restored
	ic.Gated = c.AwaitsInit && !restored
	ic.Requested = c.Requested
	if c.Join { // A joining node always has a peer, even if its settings list none.
		ic.RecoveryQuorum = max(ic.RecoveryQuorum, 1)
	} else if c.Unattended && !(c.AwaitsInit && restored) {
		ic.InitialMembers = c.Nodes
	}
	var err error
	if a.registry, err = identity.Open(ic, c.RunID, c.Bootstrap); err != nil {
		return nil, err
	}
	return a, nil
}

// AddGroup adds the group with the next ID.
func (a *Controller) AddGroup(g Group) {
	a.groups = append(a.groups, &group{Group: g, id: wire.GroupID(len(a.groups) + 1)})
	a.votes.count[Intact]++
}

// Started is called when the node has loaded its data, before it writes to the log. alone says that it can lead a group
// without a peer.
func (a *Controller) Started(alone bool) error {
	if a.registry == nil {
		return a.exchange.StoreLowest()
	}
	a.registry.Started()
	if alone {
		return a.registry.StoreLowest()
	}
	return nil
}

// Close prevents further writes to the node's directory. It does nothing if a is nil.
func (a *Controller) Close() {
	if a != nil {
		a.EndCatchUps()
		a.closeVerdicts()
		a.registry.Close()
	}
}

// Registry returns the node's identity, for tests and the simulator. It is nil if the transport has no handshake.
func (a *Controller) Registry() *identity.Registry { return a.registry }
