// Package server answers a node's remote clients. It decodes their frames, checks their permissions, passes commands
// and queries to the groups, encodes the replies, and implements the administrative operations.
package server

import (
	"context"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// Host is the interface that a Server needs from its node. Results of type any are sent to the client as JSON.
type Host interface {
	Now() int64 // nanoseconds from any origin

	// Go runs fn in the background. It returns false without running fn if the node is stopping.
	Go(fn func()) bool
	// Within returns a context that ends after limit, or when the node begins to stop.
	Within(limit time.Duration) (context.Context, context.CancelFunc)
	// Stopping returns a channel that is closed when the node begins to stop.
	Stopping() <-chan struct{}

	// Group returns the group with the given ID, or nil if there is none.
	Group(id wire.GroupID) Group

	// Removed reports whether a group, which need not exist, has removed a node. It must be true by the time that the
	// group's state includes a write from after the removal.
	Removed(g wire.GroupID, id wire.NodeID) bool

	// Welcome returns the JSON response to a Hello frame for a group, which need not exist.
	Welcome(id wire.GroupID) []byte
	// GroupsStatus returns a summary of all groups.
	GroupsStatus() any
	// Health returns the node's health report. It may block.
	Health() *adminapi.Report
	// Reach dials m. It may block.
	Reach(m wire.Member) adminapi.Link
	// Bootstrap is documented at engine.Node. It blocks.
	Bootstrap(ctx context.Context) error
	// NoteJoiner records a node that is waiting to be added. If share is set, it tells the peers too.
	NoteJoiner(j adminapi.Joiner, share bool)
}

// Group is the interface that a Server needs from one of the node's groups. Only Read, Transfer and Backup may block.
type Group interface {
	// Propose queues blk, which points into frame. If it returns StatusOK, it takes over the reference to frame and
	// completes done later. The timeout is in nanoseconds, and 0 means none.
	Propose(frame *wire.Buffer, blk wire.Block, timeout uint64, done api.Completion) wire.Status
	// Forward is like Propose, but passes the block to the leader if another node leads. If the block or its reply is
	// lost on the way, it completes done with StatusUnknown.
	Forward(frame *wire.Buffer, blk wire.Block, timeout uint64, done api.Completion) wire.Status
	// Ask submits a query, which is then completed exactly once.
	Ask(q *request.Query, mode wire.QueryMode)
	// Claim and RunClaimed let the caller run the group's loop for the request that it submits; see replica.Loop.Claim.
	Claim(wire.Kind) bool
	RunClaimed()
	// RoomSoon is documented at replica.Loop.
	RoomSoon(within time.Duration) bool
	// Read runs a linearizable query at this node.
	Read(ctx context.Context, req []byte) ([]byte, error)
	// Feed submits a subscriber's request. It returns false if the group has stopped.
	Feed(f *request.Feed) bool

	// Status calls fn exactly once with the group's status.
	Status(fn func(any))
	// Metrics returns the metrics of this group or of all groups, and optionally resets the histograms.
	Metrics(all, reset bool) any
	// Members returns the leader and the configurations. With history, it adds the initial members, the highest ID and
	// the change in progress.
	Members(history bool) any

	// ChangeMembers starts a membership change. It calls done exactly once unless it returns an error.
	ChangeMembers(ch paxos.Change, done func(error)) error
	// Transfer transfers leadership and waits for the result.
	Transfer(ctx context.Context, to wire.NodeID) error
	// Backup opens a snapshot that covers at least the given slot. The source is nil if nothing has been applied.
	// Backup sleeps by calling wait, and gives up if wait returns false.
	Backup(at wire.Slot, wait func() bool) (description any, s snapshotter.Source, err error)
	// Digest hashes the state at the given slot. It sleeps as Backup does.
	Digest(at wire.Slot, wait func() bool) (adminapi.Digest, error)
}

// Config describes the node that a Server belongs to.
type Config struct {
	Cluster   wire.ClusterID
	Node      wire.NodeID
	Groups    int
	Auxiliary bool // the node has no state machine

	BackupChunkBytes int // the default is the most that a reply can carry
}

// Server holds the state that a node's client connections share.
type Server struct {
	Busy    aligned.Uint64 // answers that were replaced by "busy" for lack of memory
	Invalid aligned.Uint64 // number of malformed frames from clients

	c             Config
	host          Host
	backupOpens   requestCount // backup requests that are waiting for a slot or a snapshot
	awaits        requestCount
	healthReports requestCount // health reports in progress
	bootstraps    requestCount
	probes        requestCount

	deliveries, chunks builders // of the responses to subscribers and to backups

	peersMu sync.Mutex
	peers   map[wire.NodeID]*Port // see ServePeer
}

// New returns a Server.
func New(c Config, h Host) *Server {
	return &Server{c: c, host: h, peers: make(map[wire.NodeID]*Port),
		deliveries: make(builders, buildersMax()), chunks: make(builders, buildersMax())}
}

// Open returns the port for a new client connection.
func (s *Server) Open(conn Conn) *Port {
	p := &Port{s: s, conn: conn}
	if c, ok := conn.(interface{ Node() wire.NodeID }); ok {
		p.node = c.Node()
	}
	return p
}

// ServePeer handles a request that a peer has forwarded, and takes over the reference to it. It calls open for the
// connection on which to reply, once for each peer.
func (s *Server) ServePeer(peer wire.NodeID, f *wire.Buffer, open func() Conn) {
	s.peersMu.Lock()
	p := s.peers[peer]
	if p == nil {
		p = s.Open(open())
		p.peer = true
		s.peers[peer] = p
	}
	s.peersMu.Unlock()
	p.Frame(f)
}
