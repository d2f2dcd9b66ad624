package transport

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// TCP is the Transport between processes. On a single port, it speaks fastrpc with peers and a plain stream of frames
// with clients. It is safe for concurrent use, but Close must not be called from a handler.
type TCP struct {
	c          Config
	listener   net.Listener
	runID      uint64 // random ID of this process run, sent as Standing.Life
	count      counters
	rateLogger rateLogger
	dialLogger rateLogger                            // for refusals between members, which no flood of other connections may hide
	links      atomic.Pointer[map[wire.NodeID]*link] // one link per peer; the map is copied on every change
	handler    func(from wire.NodeID, f *wire.Buffer)
	arriving   func(from wire.NodeID) // may be nil

	ctx      context.Context // canceled by Close
	stop     context.CancelFunc
	handover chan net.Conn // passes peer connections to fastrpc's server

	clientsQueued budget.Account // bytes queued for all clients
	uploads       uploads

	// running counts the goroutines and connections that Close waits for. It is incremented only under mu, and only
	// before Close.
	running sync.WaitGroup

	mu           sync.Mutex
	serving      bool
	closed       bool
	clientServer func(*ClientConn) ClientHandler
	undecided    []*undecided // oldest first; at most UndecidedMax
	peersIn      map[wire.NodeID]*peerIn
	served       int // connections held by fastrpc's server; at most servedMax
	clients      map[*ClientConn]struct{}
	perAddr      map[netip.Addr]int // client connections per IP address; no zero entries

	fileLimit func() int // returns the process's open-file limit; replaced in tests
	refusals  [rejects]refusalLog

	hiddenControls
}

var _ Transport = (*TCP)(nil)

// Listen binds the node's address. Nothing is accepted or sent until Serve is called. The error lists every invalid
// field of c, or wraps the error from net.Listen.
func Listen(c Config) (*TCP, error) {
	if err := c.validate(); err != nil {
		if c.Listener != nil {
			c.Listener.Close()
		}
		return nil, err
	}
	c = c.withDefaults()
	ln := c.Listener
	if ln == nil {
		var err error
		lc := net.ListenConfig{KeepAlive: -1} // tuneSocket sets it
		if ln, err = lc.Listen(context.Background(), "tcp", c.Addr); err != nil {
			return nil, fmt.Errorf("transport: node %d: %w", c.Self, err)
		}
	}
	t := &TCP{
		c: c, listener: ln, runID: max(rand.Uint64(), 1),
		rateLogger: rateLogger{log: c.Logger},
		dialLogger: rateLogger{log: c.Logger},
		handover:   make(chan net.Conn),
		peersIn:    make(map[wire.NodeID]*peerIn),
		clients:    make(map[*ClientConn]struct{}),
		perAddr:    make(map[netip.Addr]int),

		fileLimit: machine.FileLimit,
	}
	*hidden.Get(&t.hiddenControls) = controls{t}
	t.clientsQueued.Part = hidden.Get(&c.nodeBudget).Replies
	t.uploads.memory.Part = hidden.Get(&c.nodeBudget).Uploads
	t.uploads.overdraft = make(chan struct{}, overdraftsMax)
	machine.RaiseFileLimit()
	t.ctx, t.stop = context.WithCancel(context.Background())
	links := make(map[wire.NodeID]*link, len(c.Peers))
	for id, addr := range c.Peers {
		if id != c.Self {
			links[id] = newLink(t, id, []string{addr})
		}
	}
	t.links.Store(&links)
	return t, nil
}

// link returns the link to a peer, or nil if id is not a peer.
func (t *TCP) link(id wire.NodeID) *link { return (*t.links.Load())[id] }

// known reports whether a node may connect as a peer.
func (t *TCP) known(id wire.NodeID) bool {
	if t.link(id) != nil {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.c.Strangers && id != 0 && id != t.c.Self && (t.peersIn[id] != nil || len(t.peersIn) < wire.NodesMax)
}

// Connect adds a node as a peer. It does nothing if the node is already a peer or there are too many peers.
func (t *TCP) Connect(id wire.NodeID, addr string) { t.reach(id, []string{addr}, false) }

// Reach sets the addresses of a node, and adds it as a peer unless there are too many. The transport uses the first
// address at which that node answers. It closes an existing connection to an address that is no longer listed.
func (t *TCP) Reach(id wire.NodeID, addrs ...string) { t.reach(id, slices.Clone(addrs), true) }

// PeerAddr returns the address at which a peer is connected, in the form given to Reach, or "" if the peer is not
// connected.
func (t *TCP) PeerAddr(id wire.NodeID) string {
	if c := t.link(id).current(); c != nil {
		return c.addr
	}
	return ""
}

func (t *TCP) reach(id wire.NodeID, addrs []string, replace bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	links := *t.links.Load()
	switch l := links[id]; {
	case t.closed || id == t.c.Self || len(addrs) == 0:
		return
	case l != nil:
		if replace {
			l.reroute(addrs)
		}
		return
	case len(links) >= linksMax:
		return
	}
	l := newLink(t, id, addrs)
	links = maps.Clone(links)
	links[id] = l
	t.links.Store(&links)
	if t.serving {
		l.start()
	}
}

// linksMax is the maximum number of peers. It includes former members, whose links are kept for the lifetime of the
// process so that they can learn of their removal.
const linksMax = 4 * wire.NodesMax

// Life returns the run ID, a random number that distinguishes this process from all others, even from those that use
// the same data directory. It returns 0 if the identity handshake is disabled.
func (t *TCP) Life() uint64 {
	if t.c.Standing == nil {
		return 0
	}
	return t.runID
}

// Addr returns the address on which the transport listens.
func (t *TCP) Addr() net.Addr { return t.listener.Addr() }

// ServeClients sets the function that creates a handler for each client connection. serve must not block. Clients are
// rejected until ServeClients is called, so call it before Serve.
func (t *TCP) ServeClients(serve func(*ClientConn) ClientHandler) {
	t.mu.Lock()
	t.clientServer = serve
	t.mu.Unlock()
}

// Serve implements Transport. It starts connecting to the peers and accepting connections.
func (t *TCP) Serve(h func(from wire.NodeID, f *wire.Buffer)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed:
		return ErrClosed
	case t.serving:
		return errServing
	case h == nil:
		panic("BUG: transport: Serve without a handler")
	}
	t.serving = true
	t.handler = h
	for _, l := range *t.links.Load() {
		l.start()
	}
	t.warnLowFileLimit()
	t.running.Add(3)
	go func() {
		defer t.running.Done()
		newServer(t.c.Logger).Serve(handoverListener{t})
	}()
	go t.accept()
	go t.watchLinks()
	if t.c.TLS != nil {
		t.running.Go(func() { certs.Recheck(t.ctx, t.c.TLS, t.c.Logger, t.tlsConns) })
	}
	return nil
}

// Send implements Transport.
func (t *TCP) Send(to wire.NodeID, f *wire.Buffer) bool {
	l := t.link(to)
	if l == nil {
		return t.count.discard(f, DropUnknown)
	}
	return l.send(f)
}

// OnArriving sets a function that is called whenever more bytes of an incomplete frame arrive from a peer. It must not
// block. Call OnArriving before Serve.
func (t *TCP) OnArriving(fn func(from wire.NodeID)) { t.arriving = fn }

// Discard drops all frames that are queued for peers.
func (t *TCP) Discard() {
	for _, l := range *t.links.Load() {
		l.dropQueued(l.queue.Swap(nil), DropDisconnected)
	}
}

// Close implements Transport. It allows 250 ms for flushing queued replies to clients. When it returns, the port is
// free, no handler is running and all buffers have been released. Only fastrpc's two goroutines per peer remain, to be
// reused by the next transport in this process (see slot).
func (t *TCP) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		t.running.Wait()
		return nil
	}
	t.closed = true
	conns := make([]net.Conn, 0, len(t.undecided)+len(t.peersIn))
	for _, u := range t.undecided {
		u.evicted = true
		conns = append(conns, u.raw)
	}
	for _, c := range t.peersIn {
		conns = append(conns, c.in.raw)
	}
	clients := slices.Collect(maps.Keys(t.clients))
	t.mu.Unlock()

	t.stop()
	err := t.listener.Close()
	for _, c := range conns {
		c.Close()
	}
	for _, l := range *t.links.Load() {
		l.close()
	}
	for _, c := range clients {
		c.Close()
	}
	t.running.Wait()
	return err
}

// Stats implements Transport.
func (t *TCP) Stats() Stats {
	s := t.count.stats()
	t.mu.Lock()
	s.PeersIn, s.Clients, s.Undecided = len(t.peersIn), len(t.clients), len(t.undecided)
	t.mu.Unlock()
	return s
}

// reject counts a rejected connection, and logs it subject to the rate limit.
func (t *TCP) reject(why Reject, addr string, err error) {
	t.count.reject(why)
	t.rateLogger.warn("connection rejected", "node", t.c.Self, "reason", why.String(), "remote", addr, "err", err)
}

// rateLogger logs at most one line per second, so that remote hosts cannot flood the log.
type rateLogger struct {
	log   *slog.Logger
	next  aligned.Int64 // earliest time of the next line, on the monotonic clock
	muted aligned.Uint64

	mu     sync.Mutex
	logged map[string]int64 // when each key that warnOnce has logged last occurred, on the monotonic clock
}

// The limits of warnOnce: how long a problem must be absent to count as new, and the number of keys remembered.
const (
	againAfter = int64(time.Minute)
	loggedMax  = 256
)

// warnOnce is like warn, but logs a problem only once for as long as it keeps occurring. If the rate limit drops the line,
// the next occurrence is logged instead.
func (n *rateLogger) warnOnce(key, msg string, args ...any) {
	now := monotonic()
	n.mu.Lock()
	at, known := n.logged[key]
	n.mu.Unlock()
	if isNew := !known || now >= at+againAfter; isNew && !n.warn(msg, args...) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.logged == nil || len(n.logged) >= loggedMax {
		n.logged = make(map[string]int64)
	}
	n.logged[key] = now
}

// warn logs a line unless the rate limit forbids it, and reports whether it did.
func (n *rateLogger) warn(msg string, args ...any) bool {
	now, next := monotonic(), n.next.Load()
	if now < next || !n.next.CompareAndSwap(next, now+int64(time.Second)) {
		n.muted.Add(1)
		return false
	}
	if muted := n.muted.Swap(0); muted > 0 {
		args = append(args, "unlogged", muted)
	}
	n.log.Warn(msg, args...)
	return true
}
