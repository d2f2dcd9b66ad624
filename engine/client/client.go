package client

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/clock"
	"github.com/paxbench/paxbench/wire"
)

// Client is a session with one group of a cluster. It is safe for concurrent use.
//
// A Client runs a goroutine that reads its connection, and a manager goroutine that dials, enforces timeouts and finds
// the leader.
type Client struct {
	c Config

	// mu guards all fields below. It is never held while calling a callback or blocking.

	mu             sync.Mutex
	closed         bool
	clusterChanged bool // the cluster UUID has changed since Dial, so nothing more is sent

	clusterUUID string                 // as reported by the node that the client is attached to; see boundUUID
	members     map[wire.NodeID]string // as reported by that node when the client attached; never modified
	groups      int                    // likewise
	advertised  map[wire.NodeID]string // like members, but follows membership changes
	// unproven is set if the client has switched nodes and could not check that the new node has the same cluster UUID.
	// If the new node recognizes the client's session, that proves that it is in the same cluster.
	unproven bool

	// session is 0 while no session is open. Commands cannot be sent then.
	session  wire.SessionID
	nextSeq  wire.Seq // first sequence number of the next new block
	opened   chan struct{}
	readOnly bool   // the certificate allows only queries
	openID   uint64 // ID of the pending request to open a session, or 0
	openSent int64  // when request openID was sent, or 0 if it is not in flight
	openings uint64 // number of requests to open a session so far

	// Every block is either owned by the caller or held in exactly one of c.open, c.queue, c.window, c.late and c.free.
	open   *block    // the block that new commands are added to; nil rather than empty
	queue  blockRing // complete blocks waiting for their first send
	window blockRing // sent blocks by ID; nil where a block completed out of order
	free   []*block
	nextID uint64

	// inFlight is the number of non-nil blocks in window. Invariant: window.count <= Config.Window.
	inFlight int
	commands int // total number of commands in the in-flight blocks
	bytes    int // their total size
	portion  batching.Portion
	// dispatching is the number of goroutines that are running callbacks. While it is nonzero, the client holds back
	// new commands, so that all commands proposed by the callbacks share one block.
	dispatching int
	streaming   bool          // a block has ended since the pipeline was last empty
	lastBlock   int64         // when the last new block was sent
	returning   int           // commands that have completed and that no new command has replaced; see linger.go
	completedAt int64         // when the last block completed
	peak        int           // recent maximum of commands; it decays by one with each block
	lingering   bool          // linger holds a token, or the manager is in endLinger
	linger      chan struct{} // capacity 1

	// queries holds the unfinished query blocks by request ID. Each block is either waiting to be sent (c.asks,
	// c.slow.asks) or waiting for its answer (counted by c.asked).
	queries     map[uint64]*query
	asks        []*query  // query blocks waiting to be sent, in order
	openQueries [3]*query // for each query mode, the unsent block that GoQuery appends to, or nil
	asked       int
	askLimit    int   // see mayAsk; below queryPipeline at first, and while large answers fill the link
	answerTook  int64 // how long the latest large answer took; decays with each small one
	queried     int   // pending GoQuery and Ask calls; at most Config.QueriesMax
	slow        slowQueries
	freeQuery   []*query
	nextQuery   uint64

	// link is the connection to the node that the client believes is the leader, or nil if there is none. While it is
	// nil, c.hint may name the likely leader.
	link      *link
	links     map[*link]struct{} // all open connections
	hint      wire.NodeID
	lastErr   error // why link is nil, for error messages
	short     shortages
	discovery *discovery
	queued    bool // the client waits for other clients to find the leader
	draining  bool // no new block is sent, so that the client can leave its node without resending any

	admission     admission
	orphans       []orphan // timed-out blocks that the leader has yet to answer; at most Config.Window
	resendBlocked bool     // a resend is waiting because too many blocks are in flight
	late          []*block // unsent blocks that would miss their deadline; the manager fails them

	// paused is set when the leader or the connection has a full queue. Nothing is sent until pauseEnd.
	paused    bool
	pauseEnd  int64
	pauseStep time.Duration

	idleUntil int64 // when the manager must run even if no request is pending

	stats   Stats
	timer   *time.Timer   // wakes the manager
	wakeAt  int64         // when timer fires next
	wake    chan struct{} // wakes the manager early; capacity 1
	space   chan struct{} // closed when c.queue has space again; nil if no caller is waiting
	quit    chan struct{} // closed by Close
	refused chan struct{} // closed when every address has permanently rejected this client
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // the manager and its dialing goroutines
	waiters sync.Pool      // not shared between clients, because a channel cannot leave its testing/synctest bubble
}

// never is a time later than any deadline.
const never = math.MaxInt64

// Now returns the monotonic time in nanoseconds since the process started. The timestamps in BlockResult use this
// clock.
func Now() int64 { return clock.Now() }

// Dial finds the leader and opens a session. If ctx ends or Config.Timeout passes first, the error explains why no
// session could be opened.
func Dial(ctx context.Context, c Config) (*Client, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	cl := newClient(c.withDefaults())
	cl.discovery = joinDiscovery(&cl.c)
	cl.running.Add(1)
	go newManager(cl).run()
	var err error
	select {
	case <-cl.opened:
		return cl, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(cl.c.Timeout):
		err = ErrTimeout
	case <-cl.refused:
		err = ErrInvalid
	}
	cl.mu.Lock()
	last, short := cl.obstacles()
	leader := cl.link
	cl.mu.Unlock()
	_ = cl.Close()
	if short != nil {
		return nil, fmt.Errorf("%w: %w", err, short)
	}
	if atCapacity(last) {
		return nil, fmt.Errorf("%w: %w", err, last)
	}
	if leader != nil {
		if last == nil {
			return nil, fmt.Errorf("%w: the leader at %s did not open a session", err, leader.addr)
		}
		return nil, fmt.Errorf("%w: the leader at %s did not open a session: %w", err, leader.addr, last)
	}
	if last == nil {
		return nil, fmt.Errorf("%w: %w", err, ErrNoLeader)
	}
	why := denial(last)
	if why == nil {
		why = ErrNoLeader
	}
	return nil, fmt.Errorf("%w: %w: %w", err, why, last)
}

func newClient(c Config) *Client {
	cl := &Client{
		c:         c,
		opened:    make(chan struct{}),
		nextID:    1,
		askLimit:  queryPipeline / 2,
		queued:    true,
		window:    blockRing{base: 1},
		queries:   make(map[uint64]*query),
		links:     make(map[*link]struct{}),
		pauseStep: c.RetryMin,
		timer:     time.NewTimer(0),
		linger:    make(chan struct{}, 1),
		wake:      make(chan struct{}, 1),
		quit:      make(chan struct{}),
		refused:   make(chan struct{}),
	}
	cl.admission = newAdmission(&c)
	cl.portion = batching.NewPortion(blockResultBytes)
	cl.ctx, cl.cancel = context.WithCancel(context.Background())
	return cl
}

// Stats holds a client's counters. They start at zero at Dial.
type Stats struct {
	Blocks   uint64 // blocks sent, excluding resends
	Commands uint64 // commands sent, excluding resends
	Resends  uint64 // blocks resent after a redirect, a lost connection, Busy or a silent node
	Busy     uint64 // requests refused because a queue was full
	Expired  uint64 // blocks and queries that the leader or the client dropped for lack of time
	Sessions uint64 // sessions opened
	Searches uint64 // leader searches started
	Attaches uint64 // times the client started using a new connection to a leader

	// WaitNanos sums, over the Commands, the time from the start of their block until it was sent.
	WaitNanos uint64
}

// Stats returns the client's counters.
func (c *Client) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// Session returns the current session ID, or 0 while a new session is being opened.
func (c *Client) Session() wire.SessionID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.session
}

// Groups returns the number of groups in the cluster.
func (c *Client) Groups() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.groups, 1)
}

// Discovered returns the addresses that the cluster advertises for the members that Config.Addrs does not name.
func (c *Client) Discovered() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	book := newAddressBook(c.c.Addrs)
	book.adopt(c.advertised)
	return book.all()[len(book.given):]
}

// Close shuts down the client. Commands that were never sent fail with ErrClosed, and unanswered commands fail with
// ErrUnknown. When Close returns, every callback has returned, the connections are closed, and the cluster, if
// reachable, has been asked to close the session.
//
// A second call to Close waits for the first. Close must not be called from a callback.
func (c *Client) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	var lost failures
	if first {
		c.endSession()
		c.failAll(&lost, ErrClosed, errClosedSent)
		close(c.quit)
		c.cancel()
		c.signalSpace()
	}
	links := slices.Collect(maps.Keys(c.links))
	c.mu.Unlock()
	lost.finish(c)
	c.running.Wait()
	for _, l := range links {
		l.close()
		<-l.conn.Done()
	}
	return nil
}

// endSession asks the cluster to close the session. If the request is lost, the cluster eventually evicts the session.
// mu must be held.
func (c *Client) endSession() {
	if c.session != 0 && c.link != nil {
		c.sendControlBlock(c.link, closeID, c.session, 0)
	}
}

// closedErr returns the reason why the client no longer accepts requests, or nil if it still does. mu must be held.
func (c *Client) closedErr() error {
	switch {
	case c.closed:
		return ErrClosed
	case c.clusterChanged:
		return ErrFoundedAnew
	}
	return nil
}

// writeErr is like closedErr, but also returns ErrForbidden if the client is read-only. mu must be held.
func (c *Client) writeErr() error {
	if err := c.closedErr(); err != nil || !c.readOnly {
		return err
	}
	return ErrForbidden
}

// failClusterChanged fails all pending and future requests because the cluster UUID has changed. In the new cluster,
// this client's session ID may belong to another client.
func (c *Client) failClusterChanged() {
	var lost failures
	c.mu.Lock()
	if c.closedErr() == nil {
		c.clusterChanged, c.session, c.link = true, 0, nil
		c.failAll(&lost, ErrFoundedAnew, errClusterChangedSent)
		c.signalSpace()
	}
	c.mu.Unlock()
	lost.finish(c)
}

// failAll adds every pending request to the given list of failures. A request that was certainly not executed gets the
// first error. A request that may have been executed gets the second. mu must be held.
func (c *Client) failAll(lost *failures, cause, sent error) {
	for i := range c.window.count {
		if b := c.window.at(i); b != nil {
			lost.add(b, b.outcome(cause, cause, sent))
		}
	}
	c.window, c.inFlight, c.commands, c.bytes = blockRing{}, 0, 0, 0
	for c.queue.count > 0 {
		lost.add(c.queue.pop(), cause)
	}
	for _, b := range c.late {
		lost.add(b, cause)
	}
	c.late = nil
	if c.open != nil {
		lost.add(c.open, cause)
		c.open = nil
	}
	c.expireQueries(never, lost, cause)
}

// arm makes sure that the manager wakes up no later than time t. mu must be held.
func (c *Client) arm(t int64) {
	if t < c.wakeAt {
		c.wakeAt = t
		c.timer.Reset(time.Duration(t - Now()))
	}
}

// postpone spares the manager a wakeup that is due soon, if nothing is pending. A client with a steady load then moves
// its timer instead of waking a goroutine several times a second. mu must be held.
func (c *Client) postpone(l *link, now int64) {
	if c.wakeAt-now > l.attemptTimeout/2 || c.wakeAt >= c.idleUntil || c.paused || c.open != nil || c.openID != 0 ||
		c.inFlight+c.queue.count+len(c.queries)+len(c.orphans)+len(c.late) > 0 {
		return
	}
	c.wakeAt = min(now+l.attemptTimeout, c.idleUntil)
	c.timer.Reset(time.Duration(c.wakeAt - now))
}

// poke wakes the manager.
func (c *Client) poke() {
	await.Offer(c.wake, struct{}{})
}

// signalSpace wakes the callers of Client.Do that are waiting for space in the queue. mu must be held.
func (c *Client) signalSpace() {
	if c.space != nil {
		close(c.space)
		c.space = nil
	}
}
