package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// Welcome is a node's answer to a Hello request. It describes the node and its view of the cluster.
type Welcome struct {
	Node    wire.NodeID            `json:"node"`
	Cluster wire.ClusterID         `json:"cluster"`
	Leader  wire.NodeID            `json:"leader"` // the leader according to this node, or 0 if unknown
	Members map[wire.NodeID]string `json:"members"`
	Groups  int                    `json:"groups"`

	// ReadReplicas holds the addresses of the group's read replicas.
	ReadReplicas map[wire.NodeID]string `json:"read_replicas,omitempty"`

	// Short names the resource shortage that keeps the node from voting: "room" for disk space, or "files" for file
	// descriptors. It is empty if there is no shortage.
	Short string `json:"short,omitempty"`

	// Founding is the cluster UUID, which is chosen at bootstrap. It is empty if none has been chosen yet.
	Founding string `json:"founding,omitempty"`

	// AwaitsInit reports that the node is empty, has found no cluster, and waits for "paxbench init".
	AwaitsInit bool `json:"awaits_init,omitempty"`

	// Queries reports that the node accepts several queries in one frame. A Client refuses a node that does not.
	Queries bool `json:"queries,omitempty"`

	// SlowQueries reports whether the group may run queries in the background, and accepts wire.Queries.SkipSlow.
	SlowQueries bool `json:"slow_queries,omitempty"`

	// Forwards reports whether the node does not lead, but can serve a client that cannot reach the leader.
	Forwards bool `json:"forwards,omitempty"`
}

// welcomes caches parsed answers by a hash of their text. A node gives the same few answers to all clients and for all
// groups, and parsing one costs more than a write.
var welcomes [64]atomic.Pointer[parsedWelcome]

type parsedWelcome struct {
	text string
	Welcome
}

// parseWelcome decodes a Welcome frame. The result is shared, and must not be modified.
func parseWelcome(frame []byte) (*Welcome, error) {
	var m wire.Control
	if err := wire.DecodeControl(frame, &m); err != nil {
		return nil, err
	}
	entry := &welcomes[crc32.Checksum(m.Text, wire.Castagnoli)%uint32(len(welcomes))]
	if p := entry.Load(); p != nil && m.Status == wire.StatusOK && p.text == string(m.Text) {
		return &p.Welcome, nil
	}
	w, err := parseWelcomeText(m.Status, m.Text)
	if err != nil {
		return nil, err
	}
	p := &parsedWelcome{string(m.Text), w}
	entry.Store(p)
	return &p.Welcome, nil
}

func parseWelcomeText(status wire.Status, text []byte) (Welcome, error) {
	var w Welcome
	if status != wire.StatusOK {
		return w, fmt.Errorf("client: the node refused Hello: %w: %.200s", statusError(status), text)
	}
	if err := json.Unmarshal(text, &w); err != nil {
		return w, fmt.Errorf("client: welcome: %w", err)
	}
	if w.Node == 0 || len(w.Members) > wire.NodesMax {
		return w, errors.New("client: invalid welcome: no node ID, or too many members")
	}
	return w, nil
}

// link is a connection to the presumed leader, or to a node that the client is asking who the leader is.
type link struct {
	c       *Client
	manager *manager
	contact *contact // identifies the link to the search
	addr    string
	conn    connection
	results results // used only by the reader goroutine
	fault   error   // the protocol violation that made the reader close the connection

	helloAt aligned.Int64 // when the unanswered Hello was sent, or 0 if there is none

	forwarding atomic.Bool // the node has been asked to serve this client even if it does not lead; see relay.go

	// The following fields are guarded by Client.mu.
	heardAt        int64         // when the last frame arrived
	answered       int64         // send time of the newest request that has been answered
	roundTrip      time.Duration // the fastest answer to a Hello, or 0
	attemptTimeout int64         // how long the node may stay silent while requests are in flight
	node           wire.NodeID
	slowQueries    bool // see Welcome.SlowQueries
}

// heard records that a reply has arrived, and resets the link's attempt timeout. mu must be held.
func (l *link) heard(c *Client, now int64) {
	l.heardAt = now
	l.attemptTimeout = c.attemptTimeout(l.roundTrip)
	if !l.forwarding.Load() {
		c.discovery.heard(now)
	}
}

// progress records that the connection is slowly carrying a frame, in either direction. The node is alive, and requests
// that have timed out may still be queued behind that frame. mu must be held.
func (l *link) progress(now int64) {
	l.waitLonger(now)
	for i := range l.c.orphans {
		l.c.orphans[i].until = now + l.c.c.orphanMax()
	}
}

// Arriving implements transport.SlowFrameHandler.
func (l *link) Arriving(wire.Header) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.progress(Now())
}

// waitLonger restarts and doubles the attempt timeout of a leader that is slow but alive. mu must be held.
func (l *link) waitLonger(now int64) {
	l.heardAt = now
	l.attemptTimeout = max(l.attemptTimeout, min(2*l.attemptTimeout, int64(attemptTimeoutMax)))
}

// attemptTimeout returns how long the client waits for a reply before it searches for another leader. took is the time
// that the node has needed for a request other than a block. mu must be held.
func (c *Client) attemptTimeout(took time.Duration) int64 {
	most := int64(c.c.AttemptTimeout)
	if !c.c.adaptiveTimeout {
		return most
	}
	expected := c.admission.expected()
	if c.admission.reply != 0 {
		most = min(max(most, 2*expected), max(int64(attemptTimeoutMin), attemptTimeoutFactor*expected))
	}
	return min(max(most, 3*int64(took)), int64(attemptTimeoutMax))
}

// silentSince returns the time from which the node counts as silent, given that a request has been waiting since sent.
// A node that answers other groups on a shared connection is slow rather than gone, so it gets more time. mu must be
// held.
func (l *link) silentSince(sent int64) int64 {
	since := max(sent, l.heardAt)
	if b, ok := l.conn.(*branch); ok {
		return max(since, min(b.on.heardAt.Load(), since+int64(attemptTimeoutMax)-l.attemptTimeout))
	}
	return since
}

// hello asks the node who the leader is, unless an earlier request is still unanswered. More requests would only slow
// down a node that is already slow. A node answers every request, so the repeat after a long wait is a safeguard.
func (l *link) hello() {
	now := max(Now(), 1)
	if at := l.helloAt.Load(); at != 0 && now-at < int64(attemptTimeoutMax) {
		return
	}
	l.helloAt.Store(now)
	f := wire.Get(wire.HeaderSize + 16 + len(wire.HelloForward))
	m := wire.Control{Kind: wire.KindHello}
	if l.forwarding.Load() {
		m.Text = []byte(wire.HelloForward)
	}
	wire.AppendControl(f, l.c.c.Cluster, l.c.c.Group, 0, &m)
	if !l.conn.Send(f) {
		l.helloAt.Store(0)
	}
}

// close starts closing the connection. The transport later calls link.Closed, which handles the unanswered blocks.
func (l *link) close() { _ = l.conn.Close() } // Close never fails

// violation closes the connection because the node violated the protocol. Only the reader goroutine may call it.
func (l *link) violation(err error) {
	l.fault = cmp.Or(l.fault, err)
	l.close()
}

// Frame implements transport.ClientHandler.
func (l *link) Frame(f *wire.Buffer) {
	defer f.Release()
	h, err := wire.ParseHeader(f.Bytes())
	if err != nil {
		panic("BUG: client: the transport passed on a bad frame: " + err.Error())
	}
	switch h.Kind {
	case wire.KindReply:
		l.c.reply(l, f)
	case wire.KindAnswer:
		l.c.answer(l, f)
	case wire.KindAnswers:
		l.c.answers(l, f)
	case wire.KindWelcome:
		w, err := parseWelcome(f.Bytes())
		if err == nil && !w.Queries {
			err = errOldNode
		}
		if err != nil {
			l.violation(err)
			return
		}
		e := event{kind: eventWelcome, contact: l.contact, welcome: w}
		if at := l.helloAt.Swap(0); at != 0 {
			e.took = time.Duration(Now() - at)
		}
		l.manager.post(e)
	default:
		l.violation(fmt.Errorf("client: unexpected %v frame from a node", h.Kind))
	}
}

// Closed implements transport.ClientHandler.
func (l *link) Closed(err error) {
	c := l.c
	c.mu.Lock()
	delete(c.links, l)
	c.abandonAttempts(l)
	if l.fault != nil {
		err = l.fault
	}
	if !errors.Is(err, transport.ErrClosed) {
		c.noteErr(fmt.Errorf("client: %s: %w", l.addr, err))
	}
	c.detach(l, l.node) // the node may still be the leader, so try it first
	c.mu.Unlock()
	l.manager.post(event{kind: eventClosed, contact: l.contact, err: err})
}

// abandonAttempts stops waiting for replies on l. It marks the affected blocks as possibly executed and requeues the
// affected queries. mu must be held.
func (c *Client) abandonAttempts(l *link) {
	for i := range c.window.count {
		if b := c.window.at(i); b != nil && b.on == l && b.awaited {
			b.awaited, b.maybe = false, true
		}
	}
	c.askAllAgain(l)
}

// detach stops sending on l and starts a search for the leader. The hint, if nonzero, is the node to try first.
// Requests in flight on l can still be answered until the client switches to another connection. mu must be held.
func (c *Client) detach(l *link, hint wire.NodeID) {
	if c.link != l {
		return
	}
	c.link, c.hint = nil, hint
	c.openSent = 0
	c.poke()
}

// attach makes l the current connection and resends all unanswered requests in order. mu must be held.
func (c *Client) attach(l *link, now int64) {
	c.link, c.hint, c.lastErr, c.short = l, 0, nil, shortages{}
	c.stats.Attaches++
	c.orphans = c.orphans[:0] // replies to timed-out blocks cannot arrive on the new connection
	c.paused, c.pauseStep = false, c.c.RetryMin
	l.heardAt, l.attemptTimeout = now, c.attemptTimeout(l.roundTrip)
	c.openSent = 0
	c.openSession(now)
	for i := range c.window.count {
		b := c.window.at(i)
		if b == nil {
			continue
		}
		b.maybe = b.maybe || b.awaited
		b.awaited, b.again = false, true
	}
	c.sendAgain(now)
	c.askAllAgain(nil)
	byID := func(a, b *query) int { return cmp.Compare(a.id, b.id) }
	slices.SortFunc(c.asks, byID)
	slices.SortFunc(c.slow.asks, byID)
	c.flush()
}
