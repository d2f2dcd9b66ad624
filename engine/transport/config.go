package transport

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
)

// Config configures a node's TCP transport. A field left at its zero value takes its default.
type Config struct {
	// Self is this node's ID. It is required.
	Self wire.NodeID
	// Cluster is this node's cluster ID. Connections and frames from other clusters are rejected. It is required.
	Cluster wire.ClusterID
	// Addr is the address on which to listen for both peers and clients, in the form that net.Listen accepts.
	Addr string
	// Listener, if set, is used instead of Addr. The transport takes ownership of it, even if Listen fails.
	Listener net.Listener
	// Peers holds the address of every other node. An entry for Self is ignored.
	Peers map[wire.NodeID]string
	// Strangers allows connections from nodes of this cluster that are not in Peers, because they may have become
	// members while this node was down. Their frames are delivered, and Connect turns them into peers. At most
	// wire.NodesMax nodes can be connected in total.
	Strangers bool
	// Wanted, if set, is called before each attempt to connect to a peer. If dial is false, the peer is dialed only while
	// it has a connection to this node. If expected is false, a failed attempt is neither logged nor counted. It must
	// not block.
	Wanted func(peer wire.NodeID) (dial, expected bool)
	// PeerGone, if set, is called when a peer's process appears to have exited, meaning that its connection broke and
	// its port refuses a new one. It may be called late, twice, or after the peer has already restarted. It must not
	// block.
	PeerGone func(wire.NodeID)
	// Standing returns this node's identity, which the transport sends to a peer during the handshake. The second
	// argument is the identity that the peer sent, or zero if the peer has not sent one yet. The transport fills in the
	// run ID (Standing.Life) itself. If this function is nil, the identity has only a run ID, and
	// the transport neither verifies nor admits peers.
	Standing func(peer wire.NodeID, asker Standing) Standing
	// Admit accepts or rejects a peer based on its node identity, before any frame is exchanged with it. Use Refuse to
	// create an error with a specific reason. Admit may be called concurrently.
	Admit func(peer wire.NodeID, s Standing) error
	// TLS, if set, encrypts every connection and requires both sides to present a certificate from the cluster's
	// authority (see package certs). Its Certificates, RootCAs and ClientCAs are used. If its GetConfigForClient is
	// set, it is called for every connection, including outgoing ones.
	TLS *tls.Config
	// Plain also allows connections without TLS, in both directions. It is meant for migrating a running cluster to
	// TLS.
	Plain bool
	// Gather improves throughput when many goroutines send to the same peer. If it is set, Send never writes to the
	// socket itself. A background goroutine does, and combines frames into fewer writes. The cost is that even a single
	// frame has to wake that goroutine.
	Gather bool
	// Logger receives connection state changes, and at most one line per second about rejected connections. The default
	// is slog.Default().
	Logger *slog.Logger

	// QueueItemsMax and QueueBytesMax limit the send queue of each peer. Frames beyond the limits are dropped. The
	// queue can refill while its previous contents are being written, so up to twice as much memory may be in use. The
	// defaults are 8192 and 32 MiB.
	QueueItemsMax int
	QueueBytesMax int
	// ClientQueueItemsMax and ClientQueueBytesMax limit the send queue of each client. A client whose queue overflows
	// is disconnected. The defaults are 8192 and 16 MiB.
	ClientQueueItemsMax int
	ClientQueueBytesMax int
	// ClientsQueueBytesMax limits the total bytes queued for all clients. The default is 256 MiB.
	ClientsQueueBytesMax int

	// ClientsMax limits the number of client connections, and ClientsPerAddrMax the number from one IP address. Peers
	// do not count toward these limits; only the newest connection from each peer is kept. The default of ClientsMax
	// is 65536. ClientsPerAddrMax defaults to ClientsMax, because all clients may be behind one NAT or load balancer.
	ClientsMax        int
	ClientsPerAddrMax int
	// UndecidedMax limits the number of connections that have not yet identified themselves as a peer or a client. At
	// the limit, a new connection evicts the oldest, so idle connections cannot lock a peer out. The default is 4096.
	UndecidedMax int

	// FilesKept is the number of file descriptors that the program needs for purposes other than connections. The
	// transport rejects clients before they use up these descriptors, or the ones that peer connections need. It also
	// raises the soft RLIMIT_NOFILE to the hard limit.
	FilesKept int

	// DialTimeout limits each round trip of an attempt to connect to a peer. It doubles after an attempt that timed out,
	// up to four times its value. Name resolution has a separate limit of 30 s. The default is 1 s.
	DialTimeout time.Duration
	// RetryMin and RetryMax bound the backoff between connection attempts, which doubles from RetryMin to RetryMax,
	// with jitter. The defaults are 1 ms and 200 ms.
	RetryMin time.Duration
	RetryMax time.Duration
	// FirstBytesTimeout is how long a new connection may take for each step in identifying itself as a peer or a
	// client. It grows while hundreds of connections do so at once. The default is 3 s.
	FirstBytesTimeout time.Duration
	// FirstFrameTimeout is how long a client may take to send its first frame, or each 16 KiB of it. The default is
	// 10 s.
	FirstFrameTimeout time.Duration
	// FrameTimeout is how long a frame that has begun may take to arrive, or each 16 KiB of it. The default is 30 s.
	FrameTimeout time.Duration
	// WriteTimeout is how long a write may go without progress. The default is 10 s.
	WriteTimeout time.Duration

	nodeBudget
	lookup     netutil.Lookup // resolves host names; the default is the system resolver
	checkEvery time.Duration  // interval of the liveness check; set only by tests
}

// validate returns an error that lists every invalid field of c.
func (c *Config) validate() error {
	var errs []error
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf("transport: "+format, args...)) }
	if c.Self == 0 {
		fail("no node id")
	}
	if c.Cluster == 0 {
		fail("no cluster id")
	}
	if c.Addr == "" && c.Listener == nil {
		fail("no address to listen on")
	}
	if len(c.Peers) > wire.NodesMax {
		fail("%d peers, limit %d", len(c.Peers), wire.NodesMax)
	}
	for id, addr := range c.Peers {
		if id == 0 {
			fail("a peer has node id 0")
		}
		if _, _, err := net.SplitHostPort(addr); err != nil && id != c.Self {
			fail("address of peer %d: %w", id, err)
		}
	}
	for _, n := range []int{c.QueueItemsMax, c.QueueBytesMax, c.ClientQueueItemsMax, c.ClientQueueBytesMax,
		c.ClientsQueueBytesMax, c.ClientsMax, c.ClientsPerAddrMax, c.UndecidedMax, c.FilesKept} {
		if n < 0 {
			fail("negative limit %d", n)
		}
	}
	for _, d := range []time.Duration{c.DialTimeout, c.RetryMin, c.RetryMax, c.FirstBytesTimeout, c.FirstFrameTimeout,
		c.FrameTimeout, c.WriteTimeout} {
		if d < 0 {
			fail("negative duration %v", d)
		}
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	c.QueueItemsMax = cmp.Or(c.QueueItemsMax, 8192)
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, 32<<20)
	c.ClientQueueItemsMax = cmp.Or(c.ClientQueueItemsMax, 8192)
	c.ClientQueueBytesMax = cmp.Or(c.ClientQueueBytesMax, 16<<20)
	c.ClientsQueueBytesMax = cmp.Or(c.ClientsQueueBytesMax, 256<<20)
	c.ClientsMax = cmp.Or(c.ClientsMax, 1<<16)
	c.ClientsPerAddrMax = cmp.Or(c.ClientsPerAddrMax, c.ClientsMax)
	c.UndecidedMax = cmp.Or(c.UndecidedMax, 4096)
	c.DialTimeout = cmp.Or(c.DialTimeout, time.Second)
	c.RetryMin = cmp.Or(c.RetryMin, time.Millisecond)
	c.RetryMax = cmp.Or(c.RetryMax, 200*time.Millisecond)
	c.FirstBytesTimeout = cmp.Or(c.FirstBytesTimeout, 3*time.Second)
	c.FirstFrameTimeout = cmp.Or(c.FirstFrameTimeout, 10*time.Second)
	c.FrameTimeout = cmp.Or(c.FrameTimeout, 30*time.Second)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 10*time.Second)
	c.checkEvery = cmp.Or(c.checkEvery, checkEvery)
	c.RetryMax = max(c.RetryMax, c.RetryMin)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if c.lookup == nil {
		c.lookup = netutil.System
	}
	return c
}

// Buffer sizes and limits of a connection.
const (
	// readBuffer is the size of a connection's bufio.Reader. Bytes that pass through this buffer have to be copied into
	// their frame, whereas the rest of a large frame is read into place. A larger buffer would thus cause more copying,
	// and a smaller one more reads.
	readBuffer = 16 << 10
	// progressBytes is the part of a frame that must arrive to restart its timeout. If a single byte were enough, a
	// sender could hold a frame's memory for ever.
	progressBytes = 16 << 10
	// firstReadBuffer replaces readBuffer on a client connection for as long as little data arrives at a time.
	firstReadBuffer = 1 << 10
	// writeBuffer is the largest batch of frames that is copied into one buffer for writing. Larger batches use a
	// vectored write, without copying.
	writeBuffer = 16 << 10
	// peerStep and clientStep limit the memory allocated for an incoming frame before its body arrives. After that, the
	// buffer grows to at most twice the bytes received. peerStep can be much larger, because there are few peers and
	// each has only one connection.
	peerStep   = 1 << 20
	clientStep = 64 << 10
	// clientFrameMax is the maximum size of a frame from a client. It fits the largest query or block, plus headers.
	clientFrameMax = wire.QueryBytesMax + 1<<10
)
