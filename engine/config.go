package engine

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// Config describes a node. The zero value of a field means its default; Node, Cluster, Members, Dir and NewStateMachine
// have none.
type Config struct {
	Node    wire.NodeID
	Cluster wire.ClusterID

	// Members holds every node of the cluster, this one included, with its address for peers and clients. The same on every node.
	Members map[wire.NodeID]string

	// PeerAddrs holds the addresses at which this node dials its peers, where clients use others: over a separate network, say. They count
	// more than those in the log. They may name members that were added later, too: that brings back a cluster whose nodes have all moved.
	// Default Members.
	PeerAddrs map[wire.NodeID]string

	// Dir is the node's data directory, with the log in Dir/wal and snapshots in Dir/snap. It is the node's identity: never start a node with
	// another node's directory, with one that was emptied, or in two processes at once.
	Dir string

	// Join is for a node that was not among the founding members. It learns what is chosen, and votes when Group.ChangeMembers has made it a
	// member. Members then holds this node and those that it may hear from. Keep Join set for the life of the data directory, which is
	// refused otherwise.
	Join bool

	// Bootstrap creates the data directory. Set it for the first start only. With it, a directory that was used is refused. Without it, an
	// empty or absent one is refused, because a node that has forgotten its votes must not vote. If the first start ended before the node
	// could take part, the next one may have Bootstrap as well.
	Bootstrap bool

	// AcceptTornTail is the operator's word that a torn end of the log was never acknowledged: a power loss interrupted the write. The node
	// cuts that end off and votes.
	//
	// Without it the node is suspect. It serves what is chosen, and does not vote until a majority of the others has told it what it may have
	// forgotten. In a cluster of one or two, or if members were changed since the founding, nobody can tell it: then it refuses to start
	// (*wal.TornError). Examine says which case it is. So the word is needed when there is nobody to ask, or when so many nodes are suspect
	// that they cannot heal each other. Fsync policies other than always promise less, and cut such an end in any case.
	AcceptTornTail bool

	// Rejoin brings a node back under its old id when its log is lost or refused, or when the operator knows that the log is an older copy. The
	// node does not vote until a majority of the cluster, itself not counted, has told it what it may have forgotten (docs/faults.md). A log that
	// it cannot start from is put aside; any other log is kept. The cluster needs three nodes at least. Set it for one start only.
	Rejoin bool

	// Unattended is for a program that starts its node in the same way each time, and cannot know whether it has run before. A node with data
	// goes on. If the directories of all members are empty, the cluster is being founded, and all of them have to be there. If only this node's
	// is empty, it votes when a majority of the others has told it what it may have forgotten, as with Rejoin. A cluster of one has nobody to ask:
	// set Bootstrap as well, at every start. Unattended needs the TCP transport.
	Unattended bool

	// Groups is the number of replicated logs, with ids 1..Groups. Default 1; the same on every node. With several groups, the nodes take turns
	// in who should lead which. When such a node has been up again for about 10 seconds, leadership goes back to it. That takes tens of
	// milliseconds, in which a proposal or query may end with *NotLeaderError, but none with ErrUnknown.
	Groups          int
	NewStateMachine func(wire.GroupID) StateMachine

	// GroupsFixed is for programs that spread keys over the groups by their number (kv.GroupOf): data would be looked for in the wrong group if
	// it changed. The data directory keeps the number that it was founded with, and is refused with another one (*GroupsError). A directory that
	// was founded without GroupsFixed counts as one of one group. Keep it set for the life of the data directory.
	GroupsFixed bool

	Listen    string              // address to listen on; default Members[Node]
	Listener  net.Listener        // instead of Listen; belongs to the node from Open on
	Transport transport.Transport // instead of TCP, then without clients; belongs to the node from Open on

	// TLS encrypts all connections of the node. Peers and clients have to show a certificate of the same authority, which says who they are and
	// what they may do. Package certs describes the format, and reads and makes such files (certs.Files). Default nil: everybody who reaches
	// the port may do everything. PlainToo also accepts connections without TLS, while a running cluster moves to TLS node by node.
	TLS      *tls.Config
	PlainToo bool

	Fsync        wal.Policy  // default always
	SegmentBytes int64       // of a log segment, once the log has grown to it; default wal.SegmentBytesDefault
	FS           wal.FS      // of the log; default the machine's
	SnapshotFS   snapshot.FS // of the snapshots; default the machine's

	// Tick is the protocol's unit of time. Default 10 ms. HeartbeatTicks and ElectionTicks count ticks. By default there is a heartbeat every
	// 20 ms, and an election after 300 to 600 ms of silence, or earlier where messages are in time: after 100 to 200 ms on a quiet local
	// network. If one of the three is set, silence always lasts ElectionTicks at least.
	Tick           time.Duration
	HeartbeatTicks int
	ElectionTicks  int
	Seed           uint64 // of the election jitter; default drawn at random

	// Mode is the algorithm: how a slot gets its ballot. Mode and Quorums are the same on every node, and for ever: the data directory keeps
	// them, and is refused with others. Backoff and Learn refine the mode. They are the same on every node, and may change.
	Mode    paxos.Mode
	Quorums paxos.Quorums
	Backoff paxos.Backoff
	Learn   paxos.Learn

	// Auxiliary names those of Members that are acceptors only (Cheap Paxos). They keep no state, never lead, serve no client, and vote only
	// while another node does not answer. The other nodes must be exactly as many as a decision needs: so of three nodes one is auxiliary, of
	// five two. It needs mode multi, learners one and no leases, and the members cannot change. The same on every node, and for ever.
	Auxiliary []wire.NodeID

	// Prefer is the node that should lead, because it is near the clients, say. When it has been up again for about 10 seconds, the leader hands
	// over to it. 0: whoever wins the election leads. It needs mode multi. The same on every node.
	Prefer wire.NodeID

	// Lease is how long the leader may answer reads by itself after a majority of the nodes has heard from it (Group.QueryLease,
	// wire.QueryLease). For that long they elect nobody else, even if the leader is dead, and a node that restarts elects nobody at all. Default
	// 0: no leases, and such reads ask a quorum.
	//
	// LeaseDrift is how far two nodes' clocks may drift apart during a lease. Default an eighth of Lease, far more than clocks of working
	// machines do. Both need mode multi and are the same on every node. To change them, stop all nodes for the length of the longer lease.
	Lease, LeaseDrift time.Duration

	Window          int           // at most so many slots are in flight; default 32
	FixedWindow     bool          // always allow Window slots; otherwise round trip and disk decide (batching.Window)
	BatchBytes      int           // closes a batch; default 1 MiB
	BatchDelay      time.Duration // how long a block waits for others to join its batch, while slots are in flight; default 0
	Compress        bool          // s2 for batches that become smaller
	QueueBytes      int           // of blocks that wait for a batch; default 64 MiB
	SnapshotBytes   int64         // bytes of log after which a snapshot is written; up to 4 times as many if snapshots are large; default 64 MiB
	RetainBytes     int64         // log bytes kept behind a snapshot for peers that lag; grows as SnapshotBytes does; default 64 MiB
	SnapshotMaxSize uint64        // of a snapshot file accepted from a peer, in bytes; default 1 TiB

	Version string // of the program, for Status; it means nothing to the engine

	Logger *slog.Logger // default slog.Default; if it blocks, lines are written later, or dropped and counted

	silenceTicks int    // 0: silence before an election does not follow the network
	stallTicks   int    // zero, but in tests
	limits       Limits // zero, but in tests
}

// withDefaults returns c with every zero field set to its default.
func (c Config) withDefaults() Config {
	def(&c.Groups, 1)
	def(&c.Listen, c.Members[c.Node])
	if c.Tick == 0 && c.HeartbeatTicks == 0 && c.ElectionTicks == 0 {
		c.silenceTicks = 10
	}
	def(&c.Tick, 10*time.Millisecond)
	def(&c.HeartbeatTicks, 2)
	def(&c.ElectionTicks, 30)
	def(&c.Window, 32)
	def(&c.BatchBytes, 1<<20)
	def(&c.QueueBytes, 64<<20)
	def(&c.SnapshotBytes, 64<<20)
	def(&c.RetainBytes, 64<<20)
	def(&c.SnapshotMaxSize, 1<<40)
	if c.Seed == 0 {
		c.Seed = uint64(time.Now().UnixNano())
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

func def[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

// GroupsMax bounds Config.Groups: each has a loop, an applier and buffers of its own.
const GroupsMax = 4096

// validate joins every fault. c has its defaults.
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
	fault(c.Groups < 1 || c.Groups > GroupsMax, "%d groups: need 1 to %d", c.Groups, GroupsMax)
	fault(c.Rejoin && c.Bootstrap, "Rejoin is for a node that has run before, Bootstrap for one that has not")
	fault(c.Rejoin && c.AcceptTornTail, "Rejoin says that the log may have lost something, AcceptTornTail that it has not")
	fault(c.Unattended && c.Rejoin, "Unattended finds out by itself when Rejoin is needed")
	fault(c.Unattended && c.Bootstrap && len(c.Members) > 1, "Unattended with Bootstrap is for a cluster of one: in one of %d the others are asked", len(c.Members))
	fault(c.Unattended && c.Transport != nil, "Unattended needs the TCP transport: others are asked over it")
	fault(c.Rejoin && len(c.Members) < rejoinLeast, "Rejoin in a cluster of %d: a majority of the others has to give the vote back, and there is none", len(c.Members))
	fault(c.Tick < time.Millisecond || c.Tick > time.Minute, "tick of %v: need 1ms to 1m", c.Tick)
	beat := time.Duration(c.HeartbeatTicks) * c.Tick
	fault(c.Lease != 0 && c.Mode != paxos.ModeMulti, "leases in mode %v: there is nobody to hold one", c.Mode)
	fault(c.Lease != 0 && c.Lease < 3*beat, "lease of %v: need at least three heartbeats (%v)", c.Lease, 3*beat)
	fault(c.Prefer != 0 && c.Mode != paxos.ModeMulti, "Prefer in mode %v: nobody leads there for long", c.Mode)
	fault(c.Prefer != 0 && slices.Contains(c.Auxiliary, c.Prefer), "Prefer names node %d, which is auxiliary and never leads", c.Prefer)
	fault(c.SnapshotBytes < 0, "SnapshotBytes %d is negative", c.SnapshotBytes)
	fault(c.RetainBytes < 0, "RetainBytes %d is negative", c.RetainBytes)
	if c.TLS != nil {
		who, err := certs.Own(c.TLS)
		fault(err != nil, "TLS: %v", err)
		fault(err == nil && who.Node != c.Node, "TLS: node %d has a certificate %v", c.Node, who)
		fault(c.Transport != nil, "TLS is of the TCP transport, and another one is given")
	}
	fault(c.PlainToo && c.TLS == nil, "PlainToo without TLS: every connection is plain")
	if c.Transport == nil {
		for id, addr := range c.Members {
			_, _, err := net.SplitHostPort(addr)
			fault(err != nil, "address %q of node %d: %v", addr, id, err)
		}
		for id, addr := range c.PeerAddrs {
			_, _, err := net.SplitHostPort(addr)
			fault(err != nil, "peer address %q of node %d: %v", addr, id, err)
			fault(c.Members[id] == "" && !c.changeable(), "peer address %q of node %d, which is no member", addr, id)
		}
	}
	errs = append(errs, c.paxos(1).Validate(), c.batching().Validate())
	return errors.Join(errs...)
}

// nodes is the ids of the members in ascending order.
func (c *Config) nodes() []wire.NodeID {
	nodes := make([]wire.NodeID, 0, len(c.Members))
	for id := range c.Members {
		nodes = append(nodes, id)
	}
	slices.Sort(nodes)
	return nodes
}

func (c *Config) paxos(g wire.GroupID) paxos.Config {
	nodes := c.nodes()
	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i] = c.Members[n]
	}
	return paxos.Config{
		Cluster: c.Cluster, Group: g, Self: c.Node, Nodes: nodes, Addrs: addrs, Join: c.Join,
		Mode: c.Mode, Backoff: c.Backoff, Learn: c.Learn, Quorums: c.Quorums, Auxiliary: slices.Sorted(slices.Values(c.Auxiliary)),
		Window: c.Window, HeartbeatTicks: c.HeartbeatTicks, ElectionTicks: c.ElectionTicks, SilenceTicks: c.silenceTicks, StallTicks: c.stallTicks,
		Lease: int64(c.Lease), LeaseDrift: int64(c.LeaseDrift), Fresh: c.Bootstrap,
		Spread: c.Groups > 1 && c.Mode == paxos.ModeMulti, Prefer: c.Prefer,
		Seed: c.Seed ^ uint64(g)*0x9e3779b97f4a7c15,
	}
}

func (c *Config) batching() batching.Config {
	return batching.Config{BytesMax: c.BatchBytes, Delay: c.BatchDelay, Compress: c.Compress, QueueBytesMax: c.QueueBytes}
}

func (c *Config) walDir() string { return filepath.Join(c.Dir, "wal") }

func (c *Config) snapDir() string { return filepath.Join(c.Dir, "snap") }

func (c *Config) wal() wal.Config {
	return wal.Config{
		Dir: c.walDir(), Cluster: c.Cluster, Node: c.Node, Members: c.nodes(), Bootstrap: c.Bootstrap,
		Protocol: c.protocol(), SegmentBytes: c.SegmentBytes, Policy: c.Fsync, FS: c.FS,
		SuspectTorn: c.Fsync.Mode == wal.Always && !c.AcceptTornTail, // unless nobody can heal it: see Node.load
		HoldMax:     c.holdMax(),
	}
}

// holdMax is how many full segments the log has at most, while all groups are busy alike. If there are more, some hold them that write little.
func (c *Config) holdMax() int {
	if c.Groups == 1 {
		return 0
	}
	return 2 + int(int64(c.Groups)*snapshotStretch*(c.SnapshotBytes+c.RetainBytes)/cmp.Or(c.SegmentBytes, wal.SegmentBytesDefault))
}

// changeable reports whether the members can change.
func (c *Config) changeable() bool {
	return c.Mode == paxos.ModeMulti && c.Learn == paxos.LearnOne && len(c.Auxiliary) == 0
}

// auxiliary reports whether this node is an acceptor only.
func (c *Config) auxiliary() bool { return slices.Contains(c.Auxiliary, c.Node) }

// protocolJoined stands in the protocol of a node that was not among the founding members.
const protocolJoined = "joined"

// protocol is what must not change in a data directory's life beside whose it is; empty: multi mode with majorities.
func (c *Config) protocol() string {
	words := []string{c.Mode.String()}
	if c.Quorums != (paxos.Quorums{}) {
		words = append(words, c.Quorums.String())
	}
	if c.Join {
		words = append(words, protocolJoined)
	}
	if len(c.Auxiliary) > 0 {
		words = append(words, "aux="+paxos.FormatAuxiliary(slices.Sorted(slices.Values(c.Auxiliary))))
	}
	if c.GroupsFixed && c.Groups > 1 {
		words = append(words, protocolGroups+strconv.Itoa(c.Groups))
	}
	if len(words) == 1 && c.Mode == paxos.ModeMulti {
		return ""
	}
	return strings.Join(words, " ")
}

// protocolGroups is followed by the number of groups in the protocol, if that is fixed and there are several.
const protocolGroups = "groups="

// groupsOf returns the number of groups that a protocol names.
func groupsOf(protocol string) int {
	for _, w := range strings.Fields(protocol) {
		if n, ok := strings.CutPrefix(w, protocolGroups); ok {
			groups, _ := strconv.Atoi(n)
			return groups
		}
	}
	return 1
}

func (c *Config) tcp() transport.Config {
	peers := maps.Clone(c.Members)
	maps.Copy(peers, c.PeerAddrs)
	return transport.Config{
		Self: c.Node, Cluster: c.Cluster, Addr: c.Listen, Listener: c.Listener, Peers: peers, Strangers: c.Mode == paxos.ModeMulti && c.Learn == paxos.LearnOne, Logger: c.Logger,
		FilesKept: c.filesKept(), TLS: c.TLS, Plain: c.PlainToo, Gather: c.Groups > 1,
	}
}

// filesKept is how many files a node opens, beyond those that it has open all the time, for its log and its snapshots.
func (c *Config) filesKept() int {
	const log = 8 // the next segment, a spare that is being made, their directory, the mark of a suspect log
	groups := min(c.Groups, snapshotsAtOnce)
	return log + groups*(2+len(c.Members)-1) // a snapshot written, one received, and one sent to each peer
}
