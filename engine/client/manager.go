package client

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/netutil"
)

// manager is the client's background goroutine. It enforces timeouts, and connects the search to the clock, the network
// and the other clients of the process.
type manager struct {
	c      *Client
	events chan event
	search search

	awaited *finding      // the result to wait for in stateWaiting; otherwise nil
	turn    chan struct{} // the channel of discovery in which this client holds a token, or nil
	began   int64         // when the client last got a turn
}

// clients is the number of open clients in this process.
var clients aligned.Int64

func newManager(c *Client) *manager {
	return &manager{c: c, events: make(chan event), search: newSearch(&c.c, jitter)}
}

// post sends an event to the manager. It drops the event if the client is closed.
func (m *manager) post(e event) {
	select {
	case m.events <- e:
	case <-m.c.quit:
	}
}

// run is the manager's main loop.
func (m *manager) run() {
	c := m.c
	defer c.running.Done()
	defer c.discovery.leave()
	defer m.releaseTurn()
	clients.Add(1)
	defer clients.Add(-1)
	defer c.timer.Stop()
	for m.tick() {
		var turn, found chan struct{}
		switch m.search.state {
		case stateWaiting:
			turn, found = c.discovery.turns, m.awaited.done
		case stateQueued:
			turn = c.discovery.direct
		}
	wait:
		select {
		case <-c.quit:
			return
		case <-c.timer.C:
		case <-c.wake:
		case <-c.linger:
			c.endLinger()
			goto wait
		case turn <- struct{}{}:
			m.takeTurn(turn)
		case <-found:
			m.step(event{kind: eventFound, finding: m.awaited})
		case e := <-m.events:
			if e.kind == eventWelcome {
				c.welcomed(e.contact.link, e.welcome, e.took, m.search.state.asking())
			}
			m.step(e)
		}
	}
	m.releaseTurn()
	for { // the readers of the remaining connections must not block
		select {
		case <-m.events:
		case <-c.quit:
			return
		}
	}
}

// tick handles the expired timeouts, advances the search, and sets the timer for its next call. It returns false once
// the client accepts no more requests.
func (m *manager) tick() bool {
	c := m.c
	var lost failures
	c.mu.Lock()
	if c.closedErr() != nil {
		c.mu.Unlock()
		return false
	}
	c.wakeAt = never // c.arm sets c.wakeAt, which this function reads before it returns
	again := c.expire(Now(), &lost)
	if m.turn == c.discovery.turns {
		c.discovery.report(c.obstacles())
	}
	c.mu.Unlock()
	lost.finish(c)
	again = min(again, m.step(event{kind: eventTick}))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idleUntil = m.search.deadline()
	c.wakeAt = min(again, c.idleUntil, c.wakeAt)
	c.timer.Reset(time.Duration(c.wakeAt - Now()))
	return true
}

// step passes e to the search, and carries out its effects. It returns when the view will change by itself.
func (m *manager) step(e event) (again int64) {
	c := m.c
	v, again := c.view()
	before := m.search.state
	for _, a := range m.search.step(v, e) {
		m.perform(a)
	}
	state := m.search.state
	if state != stateWaiting {
		m.awaited = nil
	} else if m.awaited == nil {
		m.awaited = c.discovery.await()
	}
	if !state.asking() {
		m.releaseTurn()
	}
	if state != before {
		c.mu.Lock()
		c.queued, c.draining = state.queued(), state == stateReturning
		if before == stateReturning {
			c.flush()
		}
		c.mu.Unlock()
	}
	return again
}

// view returns the client's state for the search, and the time at which the attempt timeout will expire, or never.
func (c *Client) view() (v view, expires int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v = view{now: Now(), hint: c.hint, uuid: c.boundUUID(), busy: c.inFlight > 0, replyLatency: c.admission.reply,
		leaderHeardAt: c.discovery.heardAt.Load(), searchPause: c.c.Connections.searchPause(), clients: clients.Load()}
	l := c.link
	if l == nil {
		return v, never
	}
	v.current, v.heardAt, v.attemptTimeout = l.contact, l.heardAt, l.attemptTimeout
	if b, ok := l.conn.(*branch); ok && !l.forwarding.Load() {
		v.leaderHeardAt = max(v.leaderHeardAt, b.on.heardAt.Load())
	}
	sent, size := c.oldestRequest()
	if sent == never {
		return v, never
	}
	v.uploadTime = min(int64(size)*int64(slowestByte), int64(c.c.Timeout/2))
	if expires = l.silentSince(sent) + l.attemptTimeout; expires <= v.now {
		v.unresponsive, expires = true, never
	}
	return v, expires
}

func (m *manager) perform(a effect) {
	c, p := m.c, a.contact
	switch a.kind {
	case effectDial:
		p.link = &link{c: c, manager: m, contact: p, addr: p.addr}
		c.running.Add(1)
		go p.link.dial(a.connect, a.handshake)
	case effectHello:
		p.link.hello()
	case effectForward:
		p.link.forwarding.Store(true)
		p.link.helloAt.Store(0) // this Hello must precede the requests, even if another is unanswered
		p.link.hello()
	case effectClose:
		p.link.close()
	case effectAttach:
		c.mu.Lock()
		polled := c.boundUUID() == ""
		if _, alive := c.links[p.link]; alive && c.link != p.link && c.closedErr() == nil && c.join(p.welcome) {
			c.attach(p.link, Now())
		}
		if c.link == p.link && a.publish {
			c.discovery.publish(p.addr, p.welcome, polled)
		}
		c.mu.Unlock()
		c.poke()
	case effectWaitLonger:
		c.mu.Lock()
		p.link.waitLonger(Now())
		c.arm(p.link.heardAt + p.link.attemptTimeout)
		c.mu.Unlock()
	case effectRefused:
		if !await.Closed(c.refused) {
			close(c.refused)
		}
	case effectClusterChanged:
		c.failClusterChanged()
		c.poke()
	}
}

// takeTurn starts the search of a client that has just put a token into turn. It gives a searcher's turn back if that
// was free only because a searcher has just found the leader.
func (m *manager) takeTurn(turn chan struct{}) {
	if m.awaited != nil && await.Closed(m.awaited.done) {
		<-turn
		return
	}
	c := m.c
	m.turn = turn
	c.c.Connections.countSearch(1)
	c.mu.Lock()
	if c.link == nil || c.link.answered > m.began {
		// Forget the reported resource shortages. They are kept only if the current node has answered nothing since the
		// last search.
		c.short = shortages{}
	}
	c.stats.Searches++
	c.mu.Unlock()
	m.began = Now()
	m.step(event{kind: eventTurn})
}

func (m *manager) releaseTurn() {
	if m.turn != nil {
		<-m.turn
		m.turn = nil
		m.c.c.Connections.countSearch(-1)
	}
}

// dial connects l, and posts the result to the manager.
func (l *link) dial(connect, handshake time.Duration) {
	c := l.c
	defer c.running.Done()
	ctx := netutil.WithTurn(c.ctx, l.contact.turn)
	conn, err := c.c.dial(ctx, l.addr, connect, handshake, func(conn connection) transport.SlowFrameHandler {
		l.conn = conn
		c.mu.Lock()
		c.links[l] = struct{}{}
		c.mu.Unlock()
		return l
	})
	switch {
	case err != nil:
		c.mu.Lock()
		c.noteErr(err)
		c.mu.Unlock()
		l.manager.post(event{kind: eventClosed, contact: l.contact, err: err})
	case c.ctx.Err() != nil:
		_ = conn.Close() // Close never fails
		<-conn.Done()
	default:
		l.manager.post(event{kind: eventDialed, contact: l.contact})
	}
}

// noteErr records err as the reason why there is no connection to the leader. If the recorded reason is that a node has
// too many clients, other kinds of error do not replace it, because they are less informative. mu must be held.
func (c *Client) noteErr(err error) {
	if atCapacity(err) || !atCapacity(c.lastErr) {
		c.lastErr = err
	}
}

// welcomed applies what a node's answer means for the client's requests. asking is set during a search.
func (c *Client) welcomed(l *link, w *Welcome, took time.Duration, asking bool) {
	c.mu.Lock()
	uuid, current := c.boundUUID(), c.link == l
	if current && w.Founding != "" {
		if uuid != "" && w.Founding != uuid {
			c.mu.Unlock()
			c.failClusterChanged()
			return
		}
		c.clusterUUID, c.advertised = w.Founding, w.Members
	}
	defer c.mu.Unlock()
	l.node = w.Node
	l.slowQueries = w.SlowQueries
	if took > 0 && (l.roundTrip == 0 || took < l.roundTrip) {
		l.roundTrip = took
	}
	if asking && (uuid == "" || w.belongsTo(uuid)) {
		if c.short.note(w); w.Leader == w.Node {
			c.discovery.heard(Now())
		}
	}
	if w.AwaitsInit {
		c.lastErr = fmt.Errorf("client: %s: %s", l.addr, adminapi.NoCluster)
	}
	if w.Groups > 0 && uint64(c.c.Group) > uint64(w.Groups) {
		c.lastErr = fmt.Errorf("client: %s has groups 1 to %d, not %d", l.addr, w.Groups, c.c.Group)
	}
	if _, member := w.Members[w.Node]; w.Leader != w.Node && !w.Forwards && (!member || l.forwarding.Load()) {
		// Leave a removed node, because its member list is no longer updated, and a follower that has stopped forwarding.
		c.detach(l, w.Leader)
	}
}
