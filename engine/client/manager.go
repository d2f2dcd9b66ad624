package client

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/wire"
)

// manager is the client's background goroutine. It enforces timeouts and searches for the leader.
//
// A search proceeds in rounds. The first round asks the most likely node, which is the one that a follower named, or
// else the next configured address. Each later round asks all nodes. Connections stay open until the search ends, so a
// round costs one small frame per node. Each node is asked at most once per round, so two nodes that name each other as
// leader cannot cause a busy loop. The client accepts a node as leader only when the node itself says so, because the
// other nodes may be out of date. poll.go decides which node to believe, addresses.go where to look, and
// discovery.go which clients of a process search.
type manager struct {
	c      *Client
	events chan event

	// A client that needs a leader is in one of three states. It waits for a searcher (awaited is set), it searches as a
	// searcher (active), or it asks only the node that a searcher has found (active, and lastFound is set).
	awaited   *finding
	found     bool // awaited is done, and the client waits for its turn to ask that node
	lastFound *finding
	active    bool
	// confirmed is set when the current node has confirmed that it is still the leader. The search then continues to
	// the end of the round, so that the other nodes can report resource shortages.
	confirmed bool
	since     int64
	round     int
	roundAt   int64 // when the next round starts
	pause     time.Duration
	helloTook time.Duration          // how long the latest answer of this search took
	contacts  map[string]*contact    // keyed by address
	next      int                    // index in Config.Addrs of the address that the next search tries first
	denied    map[string]int         // consecutive permanent rejections of this client, by address
	backoffs  map[string]dialBackoff // addresses of nodes that are at capacity
	book      addressBook
	poll      poll
	// detached holds the client's current connection while a search has removed it from contacts. The search can then
	// open a second connection to the same address, which a load balancer may pass to another node.
	detached *link

	refreshAt    int64 // when to ask the current node for the members
	refreshPause time.Duration

	named   map[wire.NodeID]int64 // when a follower first offered to forward to each leader during this search
	probeAt int64                 // when a relayed client may next try to reach the leader
}

// contact is the state of one address during a search for the leader.
type contact struct {
	link    *link    // nil while dialing
	asked   int      // the last round in which the node was asked
	since   int64    // when the search started to use link
	welcome *Welcome // the latest answer on link during this search, or nil
}

type eventKind uint8

const (
	eventDialed eventKind = iota
	eventWelcome
	eventClosed
)

// event notifies the manager of a finished dial, a Welcome or a closed connection.
type event struct {
	kind    eventKind
	addr    string
	link    *link
	welcome *Welcome
	took    time.Duration // how long the node took to send welcome
	err     error
}

func newManager(c *Client) *manager {
	return &manager{c: c, events: make(chan event), contacts: make(map[string]*contact), denied: make(map[string]int),
		backoffs: make(map[string]dialBackoff), book: newAddressBook(c.c.Addrs)}
}

// post sends an event to the manager. It drops the event if the client is closed.
func (s *manager) post(e event) {
	select {
	case s.events <- e:
	case <-s.c.quit:
	}
}

// run is the manager's main loop.
func (s *manager) run() {
	c := s.c
	defer c.running.Done()
	defer c.discovery.leave()
	defer s.setActive(false)
	clients.Add(1)
	defer clients.Add(-1)
	defer c.timer.Stop()
	for {
		var turn, found chan struct{}
		if s.found {
			turn = c.discovery.direct
		} else if s.awaited != nil {
			turn, found = c.discovery.turns, s.awaited.done
		}
		select {
		case <-c.quit:
			return
		case <-c.timer.C:
		case <-c.wake:
		case <-c.linger:
			c.endLinger()
			continue
		case turn <- struct{}{}:
			s.takeTurn()
		case <-found:
			s.follow()
		case e := <-s.events:
			s.handle(e)
		}
		s.step()
	}
}

// step handles the expired timeouts, advances the search, and sets the timer for its next call.
func (s *manager) step() {
	c := s.c
	now := Now()
	if s.active {
		s.decide(now)
	}
	var lost failures
	c.mu.Lock()
	if c.closedErr() != nil {
		c.mu.Unlock()
		s.await(nil)
		s.setActive(false)
		return
	}
	c.wakeAt = never // c.arm sets c.wakeAt, which this function reads before it returns
	again := c.expire(now, &lost)
	if had := len(c.orphans); had > 0 {
		if c.expireOrphans(now, &again); len(c.orphans) < had {
			c.flush()
		}
	}
	if c.paused && now >= c.pauseEnd {
		c.resume(now)
	}
	if c.paused {
		again = min(again, c.pauseEnd)
	}
	unresponsive := c.attemptTimedOut(now, &again)
	current := c.link
	heard := current != nil && current.heardAt > s.since
	if s.active && s.lastFound == nil {
		c.discovery.report(c.obstacles())
	}
	c.mu.Unlock()
	lost.finish(c)

	switch {
	case s.awaited != nil:
		if current != nil && !unresponsive {
			s.await(nil)
		}
	case !s.active && (current == nil || unresponsive), s.confirmed && current == nil:
		s.seek()
	case s.active && heard && (now >= s.roundAt || !s.confirmed):
		s.end(current)
	case s.lastFound != nil && now >= s.roundAt: // the searcher's node does not serve this client
		if p := s.contacts[s.lastFound.addr]; current == nil && p != nil {
			s.closeOthers(p.link) // the node may only be overloaded, and a new connection would add to its load
		} else {
			s.closeOthers(current)
		}
		s.seek()
	case s.active && now >= s.roundAt:
		s.ask(now)
	case s.active && s.confirmed && s.detached != nil:
		// The current node is still the leader. Use the rest of the round to reach other nodes through a load balancer.
		s.askAll(s.book.given, now)
		again = min(again, now+int64(roundPauseMax))
	}
	own := int64(never)
	if s.active {
		own = s.roundAt
	} else if current != nil {
		own = s.refresh(current, now)
	}
	c.mu.Lock()
	c.idleUntil, c.wakeAt = own, min(again, own, c.wakeAt)
	c.timer.Reset(time.Duration(c.wakeAt - Now()))
	c.mu.Unlock()
}

// expire adds the requests whose deadline has passed to the given list of failures. It also resends the requests that
// appear to have been dropped. It returns the time of the next deadline or resend. mu must be held.
func (c *Client) expire(now int64, lost *failures) (next int64) {
	next = never
	_, shortage := c.obstacles()
	unsent := errLateUnsent
	if c.link == nil {
		unsent = errLateNoLeader
	}
	unsent, refused, sent := late(shortage, unsent), late(shortage, errLateRefused), lateSent(shortage)
	c.expireWindow(now, lost, &next, refused, sent)
	for i, b := range c.late {
		lost.add(b, b.outcome(unsent, refused, sent))
		c.late[i] = nil
	}
	c.late = c.late[:0]
	if b := c.open; b != nil && c.queue.count < c.c.QueueBlocks/2 && c.aged(b.deadline, now, &next) {
		c.queue.push(b)
		c.open = nil
	}
	for _, q := range c.openQueries {
		if q != nil && c.aged(q.deadline, now, &next) {
			c.closeQuery(q)
		}
	}
	for n := c.queue.count; n > 0; n-- {
		b := c.queue.pop()
		if b.deadline <= now {
			lost.add(b, b.outcome(unsent, refused, sent))
			continue
		}
		next = min(next, b.deadline)
		c.queue.push(b)
	}
	if b := c.open; b != nil {
		if b.deadline <= now {
			lost.add(b, unsent)
			c.open = nil
		} else {
			next = min(next, b.deadline)
		}
	}
	if c.openSent != 0 && c.resendDue(c.link, c.openSent, now, true, &next) {
		c.sendOpen(now)
	}
	first := true
	c.expireQueries(now, lost, unsent)
	for _, q := range c.queries {
		next = min(next, q.deadline)
		if q.awaited {
			if c.resendDue(q.on, q.lastSent, now, first, &next) {
				c.sendQuery(q, now)
			}
			first = false
		}
	}
	if len(lost.blocks) > 0 {
		c.signalSpace()
	}
	return next
}

// aged reports whether a block with the given deadline must take no more requests, because they would get too little of
// their timeout. If not, it lowers *next to the time when that will be so.
func (c *Client) aged(deadline, now int64, next *int64) bool {
	at := c.c.closesAt(deadline)
	if at > now {
		*next = min(*next, at)
	}
	return at <= now
}

// expireWindow fails the in-flight blocks that have timed out, and resends those that appear to have been dropped. mu
// must be held.
func (c *Client) expireWindow(now int64, lost *failures, next *int64, refused, sent error) {
	first := true
	for i := range c.window.count {
		b := c.window.at(i)
		if b == nil {
			continue
		}
		if b.deadline <= now {
			if b.awaited {
				c.abandon(b, now)
			}
			lost.add(b, b.outcome(errLateUnsent, refused, sent))
			continue
		}
		*next = min(*next, b.deadline)
		if b.awaited {
			if c.resendDue(b.on, b.lastSent, now, first, next) {
				b.maybe = true
				c.send(b, now)
			}
			first = false
		}
	}
	for _, b := range lost.blocks {
		c.removeFromWindow(b)
	}
}

// resendDue reports whether an unanswered request should now be resent on the same connection l. If the resend is due
// later, it lowers *next to that time. mu must be held.
//
// A request is presumed lost only once a later request has been answered. Until then it may simply be queued at the
// node. In that case only the first pending request is resent, and only if the node has sent nothing for a while.
// Resending every request would double the work of a node that is already slow.
func (c *Client) resendDue(l *link, sent, now int64, first bool, next *int64) bool {
	if l == nil || l != c.link || c.paused {
		return false
	}
	if l.answered <= sent {
		if !first {
			return false
		}
		sent = max(sent, l.heardAt, l.resentAt)
	}
	if due := sent + max(c.c.resendAfter(), c.admission.expected()); due > now {
		*next = min(*next, due)
		return false
	}
	l.resentAt = now
	return true
}

// attemptTimedOut reports whether the current node has sent nothing for the attempt timeout while requests were in
// flight. If not, it lowers *next to the time when that timeout would expire. mu must be held.
func (c *Client) attemptTimedOut(now int64, next *int64) bool {
	if c.link == nil {
		return false
	}
	oldest := int64(never)
	for i := range c.window.count {
		if b := c.window.at(i); b != nil && b.awaited && b.on == c.link {
			oldest = min(oldest, b.lastSent)
		}
	}
	for _, q := range c.queries {
		if q.awaited && q.on == c.link {
			oldest = min(oldest, q.lastSent)
		}
	}
	if c.openSent != 0 {
		oldest = min(oldest, c.openSent)
	}
	if oldest == never {
		return false
	}
	due := c.link.silentSince(oldest) + c.link.attemptTimeout
	if due <= now {
		return true
	}
	*next = min(*next, due)
	return false
}

// setActive records whether this client is searching for the leader. If the client shares connections, it also updates
// the shared count of searching clients. A client that stops searching gives up its turn.
func (s *manager) setActive(on bool) {
	if s.active && !on {
		if s.lastFound == nil {
			<-s.c.discovery.turns
		} else {
			<-s.c.discovery.direct
		}
		s.lastFound, s.confirmed = nil, false
	}
	switch shared := s.c.c.Connections; {
	case shared == nil || on == s.active:
	case on:
		shared.searching.Add(1)
	default:
		shared.searching.Add(-1)
	}
	s.active = on
}

// seek starts a search as a searcher, or waits for the searchers if there are enough of them.
func (s *manager) seek() {
	s.setActive(false)
	next := s.c.discovery.await()
	select {
	case s.c.discovery.turns <- struct{}{}:
		s.begin(nil)
	default:
		s.await(next)
	}
}

// await starts waiting for f, or stops waiting if f is nil.
func (s *manager) await(f *finding) {
	s.awaited, s.found = f, false
	s.c.mu.Lock()
	s.c.queued = f != nil
	s.c.mu.Unlock()
}

// takeTurn starts the search of a waiting client, which has just got a turn. It gives a searcher's turn back if that was
// free only because a searcher has just found the leader.
func (s *manager) takeTurn() {
	if f := s.awaited; s.found {
		s.await(nil)
		s.begin(f)
		return
	}
	select {
	case <-s.awaited.done:
		<-s.c.discovery.turns
		s.follow()
	default:
		s.await(nil)
		s.begin(nil)
	}
}

// follow acts on the result of a searcher's search.
func (s *manager) follow() {
	c, f := s.c, s.awaited
	c.mu.Lock()
	l := c.link
	// After the longest timeout, the client's own connection may be at fault, so it asks the node itself.
	slow := l != nil && l.addr == f.addr && l.node == f.welcome.Node && l.attemptTimeout < int64(attemptTimeoutMax)
	if slow {
		l.waitLonger(Now())
	}
	c.mu.Unlock()
	if s.found = true; slow {
		s.await(nil)
	}
}

// begin starts a search for the leader. The client must have a turn: as a searcher if lastFound is nil.
func (s *manager) begin(lastFound *finding) {
	c, before, now := s.c, s.since, Now()
	s.setActive(true)
	s.since, s.round, s.pause, s.helloTook, s.lastFound = now, 0, c.c.RetryMin, 0, lastFound
	s.poll, s.detached, s.named = poll{since: now}, nil, nil
	c.mu.Lock()
	current, hint := c.link, c.hint
	if current == nil || current.answered > before {
		// Forget the reported resource shortages. They are kept only if the current node has answered nothing since the
		// last search.
		c.short = shortages{}
	}
	for l := range c.links {
		switch {
		case l != current && lastFound != nil && l.addr != lastFound.addr:
			l.close()
		case l == current && s.book.mayBalance(l.addr):
			s.detached = l
		case l == current || s.contacts[l.addr] == nil:
			s.contacts[l.addr] = &contact{link: l, since: now}
		}
	}
	c.stats.Searches++
	c.mu.Unlock()
	if lastFound != nil {
		s.round, s.roundAt = 1, now+int64(directTimeout)
		s.askOne(lastFound.addr)
		return
	}
	if current != nil { // the current node is unresponsive, so ask all nodes
		s.ask(now)
		return
	}
	likely := s.book.prefer(hint, s.book.members[hint])
	if likely == "" {
		likely = c.c.Addrs[s.next%len(c.c.Addrs)]
		s.next++
	}
	s.schedule(now)
	s.askOne(likely)
}

// schedule starts a round of the leader search, and sets the time of the next round.
func (s *manager) schedule(now int64) {
	s.round++
	// Clients in other processes may be searching too. Back off as the search gets older, and if the nodes answer
	// slowly.
	backoff := max(s.c.c.Connections.searchPause(), min(time.Duration(now-s.since)/16, s.c.c.RetryMax), s.helloTook)
	backoff = min(backoff, s.c.c.Timeout/4) // a command must not time out between two rounds
	s.roundAt = now + int64(jitter(max(s.pause, roundPauseMin, backoff)))
	s.pause = min(2*s.pause, s.c.c.RetryMax, roundPauseMax)
}

// These constants bound the pause between two rounds of a leader search. The minimum gives a nearby node time to
// answer. The maximum is roughly the delay that the client adds to a normal failover.
const (
	roundPauseMin = 5 * time.Millisecond
	roundPauseMax = 25 * time.Millisecond
)

// ask starts a new round of the search, and asks every node who the leader is.
func (s *manager) ask(now int64) {
	s.schedule(now)
	if s.detached != nil {
		s.detached.hello()
	}
	s.askAll(s.book.all(), now)
}

// askAll calls askOne for each address. If an address may be a load balancer's, it may first reconnect, to reach
// another node.
func (s *manager) askAll(addrs []string, now int64) {
	for _, a := range addrs {
		if p := s.contacts[a]; p != nil && s.redial(a, p, now) {
			delete(s.contacts, a)
		}
		s.askOne(a)
	}
}

// askOne asks the node at addr who the leader is, unless it has already been asked in this round.
func (s *manager) askOne(addr string) {
	p := s.contacts[addr]
	if p == nil {
		if Now() < s.backoffs[addr].until {
			return
		}
		p = &contact{}
		s.contacts[addr] = p
		s.c.running.Add(1)
		go s.dial(addr, s.lastFound != nil)
	}
	if p.asked == s.round {
		return
	}
	p.asked = s.round
	if p.link != nil {
		p.link.hello()
	}
}

// dial connects to addr and posts the result to the manager. direct is set if a searcher has just reached addr.
func (s *manager) dial(addr string, direct bool) {
	c := s.c
	defer c.running.Done()
	timeout := c.c.DialTimeout
	if c.c.adaptiveDial && direct {
		timeout = directTimeout
	}
	l := &link{c: c, manager: s, addr: addr}
	conn, err := c.c.dial(c.ctx, addr, timeout, func(conn connection) transport.ClientHandler {
		l.conn = conn
		c.mu.Lock()
		c.links[l] = struct{}{}
		c.mu.Unlock()
		return l
	})
	if err == nil && c.ctx.Err() != nil {
		_ = conn.Close() // Close never fails
		<-conn.Done()
		return
	}
	s.post(event{kind: eventDialed, addr: addr, link: l, err: err})
}

// handle processes one event.
func (s *manager) handle(e event) {
	switch e.kind {
	case eventDialed:
		s.dialed(e)
	case eventWelcome:
		s.helloTook = e.took
		s.welcome(e.link, e.welcome)
		if s.lastFound != nil {
			s.roundAt = 0 // the one node has answered
		}
	case eventClosed:
		if p := s.contacts[e.addr]; p != nil && p.link == e.link {
			delete(s.contacts, e.addr)
			s.poll.fail(e.addr)
			if s.lastFound != nil {
				s.roundAt = 0
			}
		}
		s.poll.disconnected(e.link)
		s.noteDenied(e.addr, e.err)
		s.noteAtCapacity(e.addr, e.err)
	}
}

func (s *manager) dialed(e event) {
	p := s.contacts[e.addr]
	if e.err != nil {
		if p != nil && p.link == nil {
			delete(s.contacts, e.addr)
			s.poll.fail(e.addr)
		}
		s.c.mu.Lock()
		s.c.noteErr(e.err)
		s.c.mu.Unlock()
		// The first round of a search tries only one address. That dial has failed, so start the next round
		// immediately.
		if s.active && s.round == 1 {
			s.roundAt = min(s.roundAt, Now())
		}
		return
	}
	if p == nil || p.link != nil { // outside a search, there are contacts only for a probe
		e.link.close()
		return
	}
	s.c.mu.Lock()
	_, alive := s.c.links[e.link]
	s.c.mu.Unlock()
	if !alive {
		// The connection was reset right after the dial, and its close event arrived first. Drop it so that the address
		// is redialed. Otherwise, if this is the leader's address, the search would never end.
		delete(s.contacts, e.addr)
		s.poll.fail(e.addr)
		if s.lastFound != nil {
			s.roundAt = 0
		}
		return
	}
	p.link, p.asked, p.since = e.link, s.round, Now()
	e.link.hello()
}

// welcome handles a node's report of who the leader is.
func (s *manager) welcome(l *link, w *Welcome) {
	c := s.c
	c.mu.Lock()
	uuid, current := c.boundUUID(), c.link == l
	if current && w.Founding != "" {
		if uuid != "" && w.Founding != uuid {
			c.mu.Unlock()
			c.failClusterChanged()
			return
		}
		c.clusterUUID = w.Founding
	}
	_, alive := c.links[l]
	l.welcome, l.node, l.multiQuery = w, w.Node, w.Queries
	if s.active && (uuid == "" || w.belongsTo(uuid)) {
		c.short.note(w)
	}
	if w.Groups > 0 && uint64(c.c.Group) > uint64(w.Groups) {
		c.lastErr = fmt.Errorf("client: %s has groups 1 to %d, not %d", l.addr, w.Groups, c.c.Group)
	}
	switch _, member := w.Members[w.Node]; {
	case current && s.active && w.Leader == w.Node:
		s.confirm(l)
	case current && w.Leader != w.Node && !w.Forwards && (!member || l.forwarding.Load()):
		// Leave a removed node, because its member list is no longer updated, and a follower that has stopped forwarding.
		c.detach(l, w.Leader)
	}
	through := c.link
	c.mu.Unlock()
	delete(s.denied, l.addr)
	delete(s.backoffs, l.addr)
	if current && !s.active {
		s.book.adopt(w.Members)
	}
	s.book.note(l.addr, w)
	if !s.active {
		if through != nil && through.relayed() && alive {
			s.probe(through, l, w, uuid)
		}
		return
	}
	s.poll.add(l, w)
	s.noteLeader(w, uuid)
	if p := s.contacts[l.addr]; p != nil && p.link == l {
		p.welcome = w
	} else if !current {
		alive = false // the search has closed l, or is about to
	}
	if !alive {
		s.poll.disconnected(l)
	} else if leader := s.book.prefer(w.Leader, w.Members[w.Leader]); leader != "" && w.Leader != w.Node && s.lastFound == nil {
		s.askOne(leader)
	}
}

// confirm records that the current node, which was silent for too long, is still the leader. mu must be held.
func (s *manager) confirm(l *link) {
	now := Now()
	if !s.confirmed { // leave time to dial the other nodes
		s.roundAt = max(s.roundAt, now+l.attemptTimeout/2)
	}
	s.confirmed = true
	l.waitLonger(now)
}

// waitLonger restarts and doubles the attempt timeout of a leader that is slow but alive. mu must be held.
func (l *link) waitLonger(now int64) {
	l.heardAt = now
	l.attemptTimeout = min(2*l.attemptTimeout, int64(attemptTimeoutMax))
}

// end ends the search, makes l the current connection and closes all others.
func (s *manager) end(l *link) {
	c := s.c
	now, pause := Now(), refreshInterval
	c.mu.Lock()
	polled := c.boundUUID() == ""
	if _, alive := c.links[l]; alive && c.link != l && c.closedErr() == nil && c.join(l.welcome) {
		c.attach(l, now)
	}
	if c.link == l {
		s.book.adopt(l.welcome.Members)
		if c.clusterUUID == "" && !l.welcome.legacy() {
			pause = refreshMin
		}
		if s.lastFound == nil {
			c.discovery.publish(l.addr, l.welcome, polled)
		}
	}
	c.mu.Unlock()
	s.setActive(false)
	s.closeOthers(l)
	s.scheduleRefresh(now, pause)
}

// closeOthers closes all connections except keep, which may be nil.
func (s *manager) closeOthers(keep *link) {
	clear(s.contacts)
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for other := range s.c.links {
		if other != keep {
			other.close() // safe under mu, because close does not wait for Closed
		}
	}
}

// deniedMax is the number of consecutive rejections after which Dial gives up on an address. One is not enough, because
// a load balancer may pass the next connection to another node.
const deniedMax = 6

// noteDenied records a permanent rejection by addr (wrong cluster, version or certificate). When all configured
// addresses have rejected the client, it makes Dial fail, because retrying would not help. After Dial has returned, the
// client keeps retrying.
func (s *manager) noteDenied(addr string, err error) {
	if denial(err) == nil {
		return
	}
	s.denied[addr]++
	for _, a := range s.c.c.Addrs {
		if s.denied[a] < deniedMax {
			return
		}
	}
	select {
	case <-s.c.refused:
	default:
		close(s.c.refused)
	}
}
