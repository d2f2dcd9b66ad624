package engine

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Config configures a node. Node, Cluster, Members, Dir and NewStateMachine are required, except that a joining node
// needs no Members. For all other fields, the zero value selects the default.
//
// Use the same Config at every start. A node that has data resumes. One with an empty directory recovers from its peers, as
// with Rejoin, and so does one with a damaged or diverged log, if enough intact peers answer. If there is no cluster yet,
// the node waits for [Node.Bootstrap] or "paxbench init".
//
// All nodes must agree on the IDs in Members and on Mode, Quorums, Auxiliary, Groups, Lease, Learn and StateMachineName.
// These settings are called the cluster's descriptor, and are stored in the data directory. Nodes whose descriptors differ
// refuse each other. To correct a mistake, a node that has never voted may be restarted with different settings.
type Config struct {
	// Node is this node's ID. It must be a key of Members.
	Node wire.NodeID

	// Cluster is the cluster's ID, a nonzero number that is the same on every node and client.
	Cluster wire.ClusterID

	// Members maps the ID of each initial member, including this node, to the address at which peers and clients reach
	// it. All initial members must list the same IDs, even after the membership has changed. For a later node, see Join.
	Members map[wire.NodeID]string

	// PeerAddrs overrides the addresses at which this node dials its peers, for example to replicate over a separate
	// network. It takes precedence over both Members and the addresses recorded in the log. It may also name members
	// that were added later, which lets you restart a cluster whose nodes have all moved. An ID that is not
	// a member yet is not dialed. The default is Members.
	PeerAddrs map[wire.NodeID]string

	// Dir is the node's data directory. The log is stored in Dir/wal and snapshots in Dir/snap. The directory is the
	// node's identity: never start a node on another node's directory or on one that was emptied, and never use a
	// directory in two processes at once.
	//
	// Open refuses a file system in memory, such as tmpfs, unless the fsync policy is never. Under "go test", it accepts
	// the one that holds the temporary directory.
	Dir string

	// Join marks a node that was not an initial member of the cluster. Such a node replicates the log, and starts
	// voting once [Group.ChangeMembers] has added it. Members then lists this node and any members that it should
	// contact, and may differ between starts. If Members is empty, the node's address is the one that it listens on.
	// A restart needs Join only if Members lists other nodes.
	Join bool

	// JoinVia holds the addresses of one or more members of a running cluster. The node asks that cluster to add it to
	// every group, and keeps trying in the background; [Node.Ready] says what it is waiting for. Its ID may be any that the
	// cluster has never used. JoinVia implies Join. It requires the TCP transport.
	//
	// A node that is a member, or has been removed, ignores JoinVia. A restart therefore does not need it, but a node
	// that has lost its data does.
	//
	// An initial member may set JoinVia too, and leave out the other Members, once its directory has been bootstrapped or
	// restored. On an empty directory, Open spends up to six seconds on asking the cluster whether the node is one.
	//
	// For a trial, every node may list all nodes here, and the first may set Unattended and Bootstrap too. That one creates
	// the cluster once all the others have answered that they are empty. If it finds no member at first, but one answers
	// later, it stops, and joins when it is opened again.
	JoinVia []string

	// JoinAsReplica makes JoinVia add the node as a read replica instead of a voter.
	JoinAsReplica bool

	// Bootstrap creates the data directory, and asks for a new cluster, for which a majority of empty members is enough.
	// It is for tests, and for your own Transport, with which Open otherwise rejects an empty or missing directory. In
	// production, call [Node.Bootstrap] instead.
	//
	// Set it for the first start only, because Open then rejects a directory that has been used. If the first start was
	// interrupted before the node could participate, set it again.
	Bootstrap bool

	// AcceptTornTail asserts that a bad last write in the log was never acknowledged. The node truncates it and votes as
	// usual. Set it for one start only, because it also accepts any later damage, which can lose acknowledged writes.
	//
	// A crash does not need it, nor does a power loss after which all voters return. A node whose last write looks
	// unfinished discards that write, and votes again once every voter or a recovery quorum has reported its votes. If a
	// voter stays dead, AcceptTornTail ends that wait. That can lose the write if the disk has erased it.
	//
	// Any other bad last write is damage, and the node must recover as with Rejoin. If that is impossible, Open returns a
	// *wal.TornError.
	//
	// It also ends a stuck recovery from damage. With very small quorums, a copied directory needs this. A node that a
	// peer has found outdated keeps recovering. If the directory was empty, or Rejoin has moved the log aside, Open
	// returns ErrLogLost.
	//
	// With an fsync policy other than always, a torn tail is truncated regardless of this field, and a node asks its
	// peers after a reboot.
	AcceptTornTail bool

	// StrictTornTail treats a last write that looks unfinished as damage. The node then does not discard an
	// acknowledged write of which its disk has erased some sectors, but a power loss can need AcceptTornTail.
	StrictTornTail bool

	// Rejoin brings a node back under its old ID when its log is lost, corrupt or known to be an outdated copy. The
	// node does not vote until it has recovered its acceptor state from a majority of the cluster, not counting itself
	// (see docs/reference/faults.md). Unusable or diverged data is moved aside; any other log is kept. A single node cannot
	// rejoin; see [Situation.CanRejoin]. Rejoin overrides Unattended. Set it for one start only: every such start gives up
	// the node's vote until it has recovered, so a cluster whose nodes restart together with Rejoin stops.
	Rejoin bool

	// RebuildStore makes Open read each DiskStateMachine completely, and replace a damaged or missing one with a peer's
	// state. It also replaces lost snapshots. The node keeps its log, its votes and its ID, so this works in any cluster
	// in which one other node with the state is running. The files of a damaged store are kept as *.lost. It requires
	// the TCP transport. Leaving it set only makes each start slower.
	RebuildStore bool

	// Unattended has the effect of calling [Node.Bootstrap] at every start: whenever the directories of all members are
	// empty, they create a new cluster. That includes the case that all have lost their volumes, so it is for trials and
	// tests. A single-node cluster needs Bootstrap as well, on every start. It requires the TCP transport.
	Unattended bool

	// Groups is the number of replicated logs, which have the IDs 1 to Groups. It must be the same on every node. The
	// default is 1. You can add groups by restarting all nodes with a higher number, unless GroupsFixed is set or a
	// group runs the key-value store. Open then returns a *GroupsError.
	//
	// With several groups, leadership is balanced by giving each group a preferred leader. Leadership returns to a
	// preferred leader after the wait described at Prefer. The transfer takes tens of milliseconds, during which
	// proposals and queries may fail with *NotLeaderError, but never with ErrUnknown.
	Groups int

	// NewStateMachine returns an empty state machine for a group. Open calls it once per group, checks with a snapshot
	// that it is empty, and brings it up to date from the newest snapshot and the log. With Rejoin or RebuildStore, or after a store has failed,
	// Open first calls it to check a DiskStateMachine's store, which it closes again.
	NewStateMachine func(wire.GroupID) StateMachine

	// StateMachineName names the kind of state machine, in at most 64 printable ASCII characters without spaces. Nodes
	// with different names refuse to connect to each other. Once stored in the data directory, the name can never
	// change, so put a version number in StateMachineVersion. A node without data must have exactly the members'
	// name, also if that is empty, as it is by default. A running cluster that has no name can be given one in a rolling
	// restart, during which no node can join it.
	StateMachineName string

	// StateMachineVersion is the highest version of the state machine that this build supports. The build must also
	// execute commands as every lower version does, down to StateMachineVersionMin. The default is 0. Raise it when you add
	// a command or change what one does (docs/embed/change-commands.md).
	//
	// The version in force rises to the highest that all members and read replicas support, and never falls. It changes
	// at one position in each group's log. Apply gets it from [wire.Batch.Version], and a caller from
	// [Group.StateMachineVersion]. From then on, Open and the peers refuse a build that supports less. At that
	// position, a [Migrator] converts its state, and every replica then saves the state in a snapshot or a commit.
	StateMachineVersion int

	// StateMachineVersionMin is the lowest version that this build supports. Raise it when you delete the code of older
	// versions. Open then returns ErrVersionRetired for an older log, snapshot or store, and a node that gets one from a peer
	// stops with that error. Neither executes any of it. A new cluster's commands wait until this version is in force.
	StateMachineVersionMin int

	// HoldUpgrade keeps the cluster from raising the state machine's version and the engine's level, so that it can still
	// be rolled back after every node has been upgraded. One node that sets it holds back the whole cluster. It undoes no
	// rise, and a new cluster starts with the highest version and level regardless. Open refuses it for data from
	// below the last release's level; see docs/operate/older-releases.md.
	HoldUpgrade bool

	// GroupsFixed prevents Groups from changing. Set it if your program shards keys by the number of groups,
	// because a different number would map keys to the wrong group. The data directory records the number at bootstrap,
	// and Open returns a *GroupsError if Groups differs from it. A directory bootstrapped without GroupsFixed counts as
	// having one group. Keep GroupsFixed set for the lifetime of the data directory.
	GroupsFixed bool

	// Listen is the address to listen on. The default is Members[Node].
	Listen string

	// Listener, if set, is used instead of Listen. Open takes ownership of it.
	Listener net.Listener

	// Transport, if set, replaces the TCP transport, and the node then serves no remote clients. Open takes ownership
	// of it.
	Transport transport.Transport

	// TLS, if set, encrypts all of the node's connections. Peers and clients must present a certificate from the same
	// authority, which determines their identity and permissions. Package certs documents the format and can create and
	// load the files (certs.Files).
	//
	// PlainToo makes the node accept plaintext connections as well. Use it while migrating a running cluster to TLS one
	// node at a time.
	TLS      *tls.Config
	PlainToo bool

	// Insecure lets a node without TLS listen on an address other than loopback. Anyone who can reach that address can
	// then read, write and change the members. Without Insecure, Open refuses such an address.
	Insecure bool

	// ClientsMax limits the number of client connections, and ClientsPerAddrMax the number from one IP address. The
	// default of ClientsMax is 65536, and less in proportion if MemoryBudget is below 1 GiB. ClientsPerAddrMax defaults
	// to ClientsMax, because all clients may be behind one NAT or load balancer. The process's open-file limit also
	// applies.
	ClientsMax        int
	ClientsPerAddrMax int

	Fsync        wal.Policy  // when the log is synced; the default is always
	SegmentBytes int64       // maximum size of a log segment; the default is wal.SegmentBytesDefault
	FS           wal.FS      // file system for the log; the default is the OS's
	SnapshotFS   snapshot.FS // file system for snapshots; the default is the OS's

	// Tick is the protocol's unit of time, 10 ms by default. HeartbeatTicks is the heartbeat interval and ElectionTicks
	// the election timeout, both in ticks.
	//
	// By default, heartbeats are sent every 20 ms and the election timeout adapts to the network: it starts at 300 to
	// 600 ms, and shrinks to as little as 100 to 200 ms when messages arrive on time. Setting any of the three fields
	// turns this adaptation off, so that the timeout is always at least ElectionTicks. With the defaults, a single group
	// and no lease, an idle leader sends heartbeats every 40 ms.
	Tick           time.Duration
	HeartbeatTicks int
	ElectionTicks  int
	Seed           uint64 // seed for the election timeout jitter; random by default

	// Mode selects the Paxos variant and Quorums the quorum sizes. Both are recorded in the data directory and can
	// never change. Explicit sizes that equal a majority of the initial members are treated like the default: they
	// remain a majority when the membership changes. Backoff and Learn tune the mode. To change Learn, restart all
	// nodes with the new value.
	Mode    paxos.Mode
	Quorums paxos.Quorums
	Backoff paxos.Backoff
	Learn   paxos.Learn

	// Auxiliary lists the members that are only acceptors (Cheap Paxos). They have no state machine, never lead, serve
	// no clients, and vote only while a main node is unreachable. The main nodes must form exactly one quorum, so a
	// cluster of three has one auxiliary node and a cluster of five has two.
	//
	// Auxiliary requires paxos.ModeMulti, paxos.LearnOne and no leases, and it rules out membership changes. It must be
	// the same on every node and can never change.
	Auxiliary []wire.NodeID

	// Prefer is the preferred leader, for example the node closest to the clients. Leadership is transferred to that
	// node once it has been up and caught up for 30 to 60 election timeouts, which is 9 to 18 seconds by default. The
	// wait grows if the node keeps losing leadership. Zero means no preference. Prefer requires paxos.ModeMulti and
	// must be the same on every node.
	Prefer wire.NodeID

	// KeepSlowLeader turns off the comparison of the nodes' speeds. By default, a leader in paxos.ModeMulti transfers its
	// leadership within a few seconds if its links, disk or CPU have made it much slower than a peer would be, and a
	// preferred leader gets it back only once it is healthy. Set the field on every node. A leader whose disk or state
	// machine hangs is replaced regardless. Proposals that a slow leader cannot finish in time fail with ErrUnknown.
	KeepSlowLeader bool

	// Lease is the duration of the leader lease. For this long after a majority has heard from the leader, the leader
	// may answer [Group.QueryLease] and wire.QueryLease reads without contacting other nodes. In exchange, followers
	// elect no other leader during the lease, even if the leader has crashed, and a restarted node does not take part
	// in elections for one lease duration. The default, 0, disables leases, and lease reads then use a quorum.
	//
	// LeaseDrift is the maximum drift between two nodes' clocks over one lease. The default is Lease/8, far more than a
	// working clock drifts.
	//
	// Both fields require paxos.ModeMulti. To change Lease, restart all nodes with the new value. If it is shorter, Open
	// first waits until the old lease has expired.
	Lease, LeaseDrift time.Duration

	// Window is the maximum number of slots in flight, apart from the no-ops of a membership change. The default is 32.
	Window int

	// FixedWindow always allows Window slots in flight. By default the window adapts to the latency, the disk
	// and the free CPU time.
	FixedWindow bool

	// BatchBytes is the size at which a batch is full. The default is 1 MiB.
	BatchBytes int

	// BatchDelay is how long a block may wait for more blocks to join its batch while other slots are in flight. The
	// default is 0. On a fast network, a single slot is in flight and the delay changes nothing; see BatchInterval.
	BatchDelay time.Duration

	// BatchInterval is the least time between two batches of this node, from 0 to 1s. It trades latency for CPU time and
	// syncs. The first batch after a pause leaves at once, and so does a batch that is full or has 256 KiB. The batches of
	// several groups leave together.
	//
	// If it is nil, a node that its CPU limit throttles chooses an interval of up to 8 ms, and any other node has none.
	// new(time.Duration(0)) turns that off.
	BatchInterval *time.Duration

	// Compress compresses batches with S2 if that makes them smaller.
	Compress bool

	// MemoryBudget is the memory, in bytes, that the node may use for queues, caches, replies and streams. All groups and
	// clients share it. It does not include the state machines' own memory, except for the store of package diskkv. At
	// the budget, calls wait or return ErrBusy. Go's garbage collector needs memory on top; see docs/operate/sizing.md.
	//
	// The default is 1 GiB, or 16 times QueueBytes if that is more. The minimum is 64 MiB, and more with over 1,024
	// groups or with batches above 2 MiB.
	MemoryBudget int64

	// ShortageWarnOnly keeps a node that is short of memory or disk space from making the key-value store refuse or slow
	// writes, and from forcing garbage collections. The node still warns and frees its own data, and may run out. Set it
	// on each node that has more than the system reports as free, as with ZFS's cache or the blocks reserved for root.
	ShortageWarnOnly bool

	// QueueBytes limits the total size of a group's blocks that are waiting to be batched. All groups together have a
	// sixteenth of MemoryBudget for them, which is also the default.
	QueueBytes int

	// SnapshotBytes is how much the log grows between snapshots. If snapshots are large, the engine lets the log grow
	// by up to 4 times this amount. The default is 64 MiB, with StretchLog.
	SnapshotBytes int64

	// StretchLog also lets the log grow by twice the size of the state between snapshots, as far as the disk has ample
	// space. The cost of a write then does not grow with the state. With a DiskStateMachine, the log instead grows up to
	// the size of the state while a member lags. It has an effect only in paxos.ModeMulti.
	StretchLog bool

	// RetainBytes is how much of the log is kept even though a snapshot covers it, so that lagging peers can catch up
	// from the log. As with SnapshotBytes, the amount grows if snapshots are large. The default is 64 MiB.
	RetainBytes int64

	// SnapshotMaxSize is the size in bytes of the largest snapshot accepted from a peer. The default is 1 TiB.
	SnapshotMaxSize uint64

	Version string // the application's version; only reported in Status

	// Logger receives the node's log output. The default is slog.Default(). A blocked logger does not block the node:
	// lines are queued, and dropped and counted if the queue fills up.
	Logger *slog.Logger

	command

	awaitsInit      bool // no start flag was given, so the node creates no cluster until it is asked to
	goesFirst       bool // the node creates the cluster once all nodes at JoinVia are empty
	requestsCluster bool // Bootstrap or Unattended was given

	minElectionTicks int    // lower bound of the adaptive election timeout; 0 disables adaptation
	stallTicks       int    // set only by tests
	limits           Limits // set only by tests

}

// command holds what only "paxbench serve" sets.
type command = hidden.Field[adminapi.Command]

func (c *Config) fromCommand() *adminapi.Command { return hidden.Get(&c.command) }

// withDefaults returns c with every zero field set to its default. It shares no map or slice with the caller.
func (c Config) withDefaults() Config {
	c.Members, c.PeerAddrs, c.Auxiliary = maps.Clone(c.Members), maps.Clone(c.PeerAddrs), slices.Clone(c.Auxiliary)
	c.completeJoin()
	c.completeStart()
	c.Groups = cmp.Or(c.Groups, 1)
	c.Listen = cmp.Or(c.Listen, c.Members[c.Node])
	if c.Tick == 0 && c.HeartbeatTicks == 0 && c.ElectionTicks == 0 {
		c.minElectionTicks = 10
	}
	c.Tick = cmp.Or(c.Tick, 10*time.Millisecond)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 2)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 30)
	c.Window = cmp.Or(c.Window, 32)
	c.BatchBytes = cmp.Or(c.BatchBytes, 1<<20)
	c.MemoryBudget = cmp.Or(c.MemoryBudget, max(budget.Default, 16*int64(c.QueueBytes)))
	c.QueueBytes = cmp.Or(c.QueueBytes, c.queueBytes())
	c.StretchLog = c.StretchLog || c.SnapshotBytes == 0
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 64<<20)
	c.RetainBytes = cmp.Or(c.RetainBytes, 64<<20)
	c.SnapshotMaxSize = cmp.Or(c.SnapshotMaxSize, 1<<40)
	c.Seed = cmp.Or(c.Seed, uint64(time.Now().UnixNano()))
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

// completeStart decides how the node starts. Only the TCP transport can ask the peers what an empty directory means.
func (c *Config) completeStart() {
	c.Unattended = c.Unattended && !c.Rejoin
	c.requestsCluster = c.Bootstrap || c.Unattended
	c.awaitsInit = !c.requestsCluster && !c.Rejoin && c.Transport == nil
}

// startsByItself reports whether the data directory and the peers decide between a restart, a recovery and a first start.
func (c *Config) startsByItself() bool { return c.Unattended || c.awaitsInit }

// GroupsMax is the upper limit for Config.Groups. Every group has its own buffers.
const GroupsMax = 4096

// validate returns all problems with the configuration, joined into one error. Defaults must already be applied.
func (c *Config) validate() error {
	var errs []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf("engine: "+format, args...))
		}
	}
	fault(c.Cluster == 0, "cluster id 0")
	fault(c.Dir == "", "no data directory")
	fault(c.NewStateMachine == nil, "no state machine")
	fault(len(c.StateMachineName) > 64 ||
		strings.ContainsFunc(c.StateMachineName, func(r rune) bool { return r <= ' ' || r > '~' }),
		"StateMachineName %.70q: need at most 64 printable ASCII characters, without spaces", c.StateMachineName)
	fault(c.StateMachineVersion < 0 || c.StateMachineVersion > wire.VersionMax, "StateMachineVersion %d: need 0 to %d",
		c.StateMachineVersion, wire.VersionMax)
	fault(c.StateMachineVersionMin < 0 || c.StateMachineVersionMin > max(c.StateMachineVersion, 0),
		"StateMachineVersionMin %d: need 0 to StateMachineVersion, which is %d", c.StateMachineVersionMin, c.StateMachineVersion)
	fault(c.Groups < 1 || c.Groups > GroupsMax, "%d groups: need 1 to %d", c.Groups, GroupsMax)
	fault(c.Rejoin && c.Bootstrap,
		"Rejoin and Bootstrap are both set: use Bootstrap for a node's first start, Rejoin after data loss")
	fault(c.StrictTornTail && c.Fsync.Mode != wal.Always,
		"StrictTornTail (--strict-torn-tail) needs the fsync policy always, because the others truncate every torn tail")
	fault(c.Rejoin && c.AcceptTornTail,
		"Rejoin and AcceptTornTail are both set: use Rejoin if the log may have lost acknowledged data, "+
			"AcceptTornTail if it has not")
	fault(c.Unattended && c.Bootstrap &&
		len(c.Members) > 1, "Unattended with Bootstrap is only for a single-node cluster: remove Bootstrap in a cluster of %d", len(c.Members))
	fault(c.Unattended && c.Transport != nil && c.greeter() == nil, "Unattended needs the TCP transport: remove Transport")
	fault(c.RebuildStore && c.Transport != nil, "RebuildStore needs the TCP transport: remove Transport")
	fault(c.Tick < time.Millisecond || c.Tick > time.Minute, "tick of %v: need 1ms to 1m", c.Tick)
	beat := time.Duration(c.HeartbeatTicks) * c.Tick
	fault(c.Lease != 0 && c.Mode != paxos.ModeMulti, "Lease is set in mode %v: leases need mode multi", c.Mode)
	fault(c.Lease != 0 && c.Lease < 3*beat, "lease of %v: need at least three heartbeats (%v)", c.Lease, 3*beat)
	fault(c.Prefer != 0 && c.Mode != paxos.ModeMulti,
		"Prefer is set in mode %v: a preferred leader needs mode multi", c.Mode)
	fault(c.Prefer != 0 && slices.Contains(c.Auxiliary, c.Prefer),
		"Prefer names node %d, which is auxiliary and never leads", c.Prefer)
	needed := budget.Needed(c.Groups, c.BatchBytes)
	fault(c.MemoryBudget < needed, "MemoryBudget of %d bytes is too small: need at least %d with Groups %d and BatchBytes %d",
		c.MemoryBudget, needed, c.Groups, c.BatchBytes)
	if d := c.BatchInterval; d != nil {
		fault(*d < 0 || *d > time.Second, "BatchInterval of %v: need 0 to 1s, or nil to follow the CPU limit", *d)
	}
	fault(c.ClientsMax < 0, "ClientsMax %d is negative", c.ClientsMax)
	fault(c.ClientsPerAddrMax < 0, "ClientsPerAddrMax %d is negative", c.ClientsPerAddrMax)
	fault(c.SnapshotBytes < 0, "SnapshotBytes %d is negative", c.SnapshotBytes)
	fault(c.RetainBytes < 0, "RetainBytes %d is negative", c.RetainBytes)
	if c.TLS != nil {
		who, err := certs.Own(c.TLS)
		fault(err != nil, "TLS: %v", err)
		fault(err == nil && who.Node != c.Node, "TLS: node %d has a certificate %v", c.Node, who)
		fault(c.Transport != nil, "TLS and Transport are both set: TLS applies only to the TCP transport")
	}
	fault(c.PlainToo && c.TLS == nil, "PlainToo is set without TLS: set TLS or remove PlainToo")
	if c.Transport == nil {
		for id, addr := range c.Members {
			_, _, err := net.SplitHostPort(addr)
			removed := addr == "" && len(c.JoinVia) > 0 && !c.Join // see detectInitialMember
			fault(err != nil && !removed, "address %q of node %d: %v", addr, id, err)
		}
		for id, addr := range c.PeerAddrs {
			_, _, err := net.SplitHostPort(addr)
			fault(err != nil, "peer address %q of node %d: %v", addr, id, err)
			fault(c.Members[id] == "" && !c.settings().Changeable(), "peer address %q is for node %d, which is not a member",
				addr, id)
		}
	}
	errs = append(errs, c.validateJoin(), c.paxos(1).Validate(), c.batching().Validate())
	return errors.Join(errs...)
}

// settings returns the fields that locate the data directory or are recorded there.
func (c *Config) settings() *datadir.Settings {
	return &datadir.Settings{
		Dir: c.Dir, FS: c.FS, SnapshotFS: c.SnapshotFS, Node: c.Node, Cluster: c.Cluster, Members: c.Members, Join: c.Join,
		Mode: c.Mode, Quorums: c.Quorums, Learn: c.Learn, Auxiliary: c.Auxiliary, Groups: c.Groups,
		GroupsFixed: c.GroupsFixed, Lease: c.Lease, StateMachineName: c.StateMachineName,
		StateMachineVersion: c.StateMachineVersion, StateMachineVersionMin: c.StateMachineVersionMin, HoldUpgrade: c.HoldUpgrade,
	}
}

func (c *Config) nodes() []wire.NodeID { return c.settings().Nodes() }
func (c *Config) walDir() string       { return c.settings().WALDir() }
func (c *Config) snapDir() string      { return c.settings().SnapDir() }
func (c *Config) dirFS() vfs.FS        { return c.settings().DirFS() }

func (c *Config) paxos(g wire.GroupID) paxos.Config {
	pc := c.settings().Paxos(g)
	pc.Backoff, pc.Window, pc.Prefer, pc.Fresh = c.Backoff, c.Window, c.Prefer, c.Bootstrap
	pc.HeartbeatTicks, pc.ElectionTicks = c.HeartbeatTicks, c.ElectionTicks
	pc.SilenceTicks, pc.StallTicks = c.minElectionTicks, c.stallTicks
	pc.LeaseDrift, pc.Seed = int64(c.LeaseDrift), c.Seed^uint64(g)*0x9e3779b97f4a7c15
	pc.RelaxedSync = c.Fsync.Mode != wal.Always
	return pc
}

func (c *Config) batching() batching.Config {
	return batching.Config{BytesMax: c.BatchBytes, Delay: c.BatchDelay, Compress: c.Compress,
		QueueBytesMax: c.QueueBytes}
}

func (c *Config) wal() wal.Config {
	return c.settings().WAL(wal.Config{
		Bootstrap: c.Bootstrap, SegmentBytes: c.SegmentBytes, Policy: c.Fsync,
		SuspectTorn: c.Fsync.Mode == wal.Always && !c.AcceptTornTail, HoldMax: c.holdMax(),
	})
}

// holdMax returns how many full log segments the node needs at most if all groups are equally busy. A higher count
// means that a rarely written group is preventing old segments from being deleted. It returns 0 if there is only one
// group.
func (c *Config) holdMax() int {
	if c.Groups == 1 {
		return 0
	}
	return 2 + int(int64(c.Groups)*snapshotStretch*(c.SnapshotBytes+c.RetainBytes)/cmp.Or(c.SegmentBytes,
		wal.SegmentBytesDefault))
}

// auxiliary reports whether this node is an acceptor only.
func (c *Config) auxiliary() bool { return slices.Contains(c.Auxiliary, c.Node) }

func (c *Config) tcp() transport.Config {
	peers := maps.Clone(c.Members)
	maps.Copy(peers, c.PeerAddrs)
	maps.DeleteFunc(peers, func(_ wire.NodeID, addr string) bool { return addr == "" }) // removed initial members
	return transport.Config{
		Self: c.Node, Cluster: c.Cluster, Addr: c.Listen, Listener: c.Listener, Peers: peers,
		Strangers: c.Mode == paxos.ModeMulti && c.Learn == paxos.LearnOne, Logger: c.Logger,
		FilesKept: c.filesKept(), TLS: c.TLS, Plain: c.PlainToo, Gather: c.Groups > 1,
		QueueItemsMax: max(8192, 16*c.Groups), // all groups may have frames for a peer at once
		QueueBytesMax: budget.Scale(2*flow.WindowMax, c.MemoryBudget),

		// Queries get "busy" long before this limit. The results of commands cannot, so they may overdraw the pool.
		ClientsQueueBytesMax: c.queueBytes() + wire.FrameMax,

		ClientsMax: cmp.Or(c.ClientsMax, budget.Scale(1<<16, c.MemoryBudget)), ClientsPerAddrMax: c.ClientsPerAddrMax,
	}
}

// filesKept returns how many file descriptors to reserve for the files that the log and snapshots open temporarily.
func (c *Config) filesKept() int {
	const log = 8 // descriptors for the log: next segment, spare segment, directory, recovery marker file
	groups := min(c.Groups, apply.SnapshotsAtOnce)
	// Each group may be writing one snapshot, receiving one, and sending one to every peer.
	return log + groups*(2+len(c.Members)-1)
}
