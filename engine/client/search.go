package client

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// search decides which node serves a client. It is a pure state machine, with no clock, goroutine, lock or I/O. The
// manager passes it events and a view of the client, and carries out the effects that it returns.
//
// A search proceeds in rounds. The first round asks the most likely node, which is the one that a follower named, or
// else the next configured address. Each later round asks all nodes. Connections stay open until the search ends, so a
// round costs one small frame per node. Each node is asked at most once per round, so two nodes that name each other as
// leader cannot cause a busy loop. The client accepts a node as leader only when the node itself says so, because the
// other nodes may be out of date. poll.go decides which node to believe, addresses.go where to look, backoff.go how
// long to wait, relay.go when to use a follower, and discovery.go which clients of a process search.
type search struct {
	c      *Config
	jitter func(time.Duration) time.Duration

	state    state
	contacts []*contact // the connections that are open or being dialed
	book     addressBook
	next     int // index in Config.Addrs of the address that the next search tries first
	failures map[string]failure
	latency  time.Duration // recent maximum of the time that a dial or a Hello takes

	// These fields are valid during a call of step.
	view
	effects []effect

	finding *finding // in stateQueued and stateFollowing, the searcher's result; otherwise nil
	leader  *contact // in stateReturning, the connection to switch to

	// These fields describe the latest search.
	since     int64
	round     int
	roundAt   int64 // when the next round starts
	pause     time.Duration
	helloTook time.Duration // how long the latest answer took
	poll      poll
	named     map[wire.NodeID]int64 // when a follower first offered to forward to each leader

	refreshAt    int64 // when to ask the current node for the members
	refreshPause time.Duration
	probeAt      int64 // when a relayed client may next try to reach the leader
}

// state is a state of the search. A client leaves the last three for stateWaiting when its node fails or falls silent,
// and any of the others for stateConnected or stateRelayed when that node is heard again.
type state uint8

const (
	stateWaiting   state = iota // waits for a searcher's turn (to stateSearching) or result (to stateQueued)
	stateQueued                 // waits for its turn to ask the node that a searcher has found (to stateFollowing)
	stateFollowing              // asks only that node, and returns to stateWaiting if it is not served there
	stateSearching              // asks all nodes
	stateConfirmed              // the silent node still leads; the others have until the round ends to report shortages
	stateConnected              // served by the leader
	stateRelayed                // served by a follower; tries to reach the leader
	stateReturning              // has reached the leader, and waits for the follower's last replies
)

// queued reports whether the client waits for other clients.
func (s state) queued() bool { return s == stateWaiting || s == stateQueued }

// asking reports whether the client is asking nodes who the leader is. It then holds a turn.
func (s state) asking() bool {
	return s == stateFollowing || s == stateSearching || s == stateConfirmed
}

// view is what the search knows about its client at one moment.
type view struct {
	now     int64
	current *contact    // the connection that the client sends on, or nil
	hint    wire.NodeID // the likely leader while current is nil, or 0
	uuid    string      // see Client.boundUUID
	busy    bool        // blocks are in flight

	// These fields are set if current is.
	unresponsive   bool  // the attempt timeout has expired
	heardAt        int64 // when the node last answered, or was given more time
	attemptTimeout int64
	uploadTime     int64 // how long the oldest unanswered request may need to reach the node

	leaderHeardAt int64         // when any client of this process last heard from the leader
	replyLatency  int64         // see admission.reply
	searchPause   time.Duration // see Connections.searchPause
	clients       int64         // open clients in this process
}

// contact is one connection to an address.
type contact struct {
	addr string
	turn uint  // see netutil.WithTurn
	link *link // only the manager uses it

	dialing, closed bool
	// spare is set on the client's current connection if its address may be a load balancer's. The search then opens a
	// second connection to that address, which may reach another node.
	spare      bool
	parked     bool     // the connection leads to another cluster, and only stays open; see park
	forwarding bool     // the node has been asked to serve this client even if it does not lead
	asked      int      // the last round in which the node was asked
	since      int64    // when the dial began, or else when the search started to use the connection
	welcome    *Welcome // the latest answer, or nil
	answered   bool     // welcome arrived during the latest search
}

// event is an input of the search.
type event struct {
	kind    eventKind
	contact *contact
	welcome *Welcome
	took    time.Duration // how long the node took to send welcome
	err     error
	finding *finding
}

type eventKind uint8

const (
	eventTick    eventKind = iota // time has passed, or the view has changed
	eventTurn                     // the client has got the turn that it was waiting for
	eventFound                    // a searcher has published finding
	eventDialed                   // contact is connected
	eventWelcome                  // contact has answered
	eventClosed                   // contact has ended, or its dial has failed
)

// effect is an output of the search.
type effect struct {
	kind               effectKind
	contact            *contact
	connect, handshake time.Duration // the timeouts of effectDial
	publish            bool          // effectAttach ends the search of a searcher
}

type effectKind uint8

const (
	effectDial           effectKind = iota // connect, and report eventDialed or eventClosed
	effectHello                            // ask the node who the leader is
	effectForward                          // ask the node to serve the client even if it does not lead
	effectClose                            // close the connection
	effectAttach                           // make the connection the current one
	effectWaitLonger                       // restart and double the connection's attempt timeout
	effectRefused                          // make Dial fail
	effectClusterChanged                   // fail all requests, and stop
)

func newSearch(c *Config, jitter func(time.Duration) time.Duration) search {
	return search{c: c, jitter: jitter, book: newAddressBook(c.Addrs), failures: make(map[string]failure)}
}

// step handles one event, and returns effects that are valid until the next call. An eventTick must follow every other
// event, every effectAttach, and the time that deadline returns.
func (s *search) step(v view, e event) []effect {
	clear(s.effects)
	s.view, s.effects = v, s.effects[:0]
	switch e.kind {
	case eventTick:
		s.tick()
	case eventTurn:
		s.begin()
	case eventFound:
		s.found(e.finding)
	case eventDialed:
		s.dialed(e.contact)
	case eventWelcome:
		s.welcomed(e.contact, e.welcome, e.took)
	case eventClosed:
		s.ended(e.contact, e.err)
	}
	return s.effects
}

// deadline returns when the search next has something to do without an event.
func (s *search) deadline() int64 {
	switch {
	case s.state.queued():
		return never
	case s.state == stateReturning:
		return s.now + int64(roundPauseMin)
	case !s.state.asking():
		return s.refreshAt
	case s.state == stateConfirmed && s.current != nil && s.current.spare:
		return min(s.roundAt, s.now+int64(roundPauseMax))
	}
	return s.roundAt
}

func (s *search) do(kind effectKind, p *contact) {
	s.effects = append(s.effects, effect{kind: kind, contact: p})
}

func (s *search) tick() {
	if s.state.asking() && s.decide() {
		return
	}
	served, over := s.current != nil && !s.unresponsive, s.now >= s.roundAt
	switch {
	case s.state.queued():
		if served {
			s.settle(s.current)
		}
	case s.state == stateReturning && s.leader.closed && served:
		s.settle(s.current)
	case s.state == stateReturning && !s.leader.closed && (!s.busy || !served):
		s.end(s.leader)
	case !s.state.asking() && served:
		s.refresh()
	case !s.state.asking(), s.state == stateConfirmed && s.current == nil:
		s.state = stateWaiting
	case s.current != nil && s.heardAt > s.since && (over || s.state != stateConfirmed):
		s.end(s.current)
	case over && s.state == stateFollowing:
		keep := s.current
		if keep == nil { // the node may only be overloaded, and a new connection would add to its load
			keep = s.at(s.finding.addr)
		}
		s.closeOthers(keep)
		s.state, s.finding = stateWaiting, nil
	case over:
		s.ask()
	case s.state == stateConfirmed && s.current.spare:
		s.askAll(s.book.given) // use the rest of the round to reach other nodes through a load balancer
	}
}

// found acts on the result of a searcher's search.
func (s *search) found(f *finding) {
	// After the longest timeout, the client's own connection may be at fault, so it asks the node itself.
	if p := s.current; p != nil && p.addr == f.addr && p.welcome.Node == f.welcome.Node &&
		s.attemptTimeout < int64(attemptTimeoutMax) {
		s.do(effectWaitLonger, p)
		s.settle(p)
		return
	}
	s.state, s.finding = stateQueued, f
}

// begin starts to ask nodes.
func (s *search) begin() {
	s.since, s.round, s.pause, s.helloTook = s.now, 0, s.c.RetryMin, 0
	s.poll, s.named = poll{since: s.now}, nil
	for _, p := range slices.Clone(s.contacts) {
		p.asked, p.answered, p.spare = 0, false, p == s.current && s.book.mayBalance(p.addr)
		switch {
		case p.dialing:
		case p != s.current && s.state == stateQueued && p.addr != s.finding.addr:
			s.close(p)
		default:
			p.since = s.now
		}
	}
	if s.state == stateQueued {
		s.state, s.round, s.roundAt = stateFollowing, 1, s.now+int64(directTimeout)
		s.askOne(s.finding.addr)
		return
	}
	s.state = stateSearching
	if s.current != nil { // the current node is unresponsive, so ask all nodes
		s.ask()
		return
	}
	likely := s.book.prefer(s.hint, s.book.members[s.hint])
	if likely == "" {
		likely = s.c.Addrs[s.next%len(s.c.Addrs)]
		s.next++
	}
	s.schedule()
	s.askOne(likely)
}

// These constants bound the pause between two rounds of a leader search. The minimum gives a nearby node time to
// answer. The maximum is roughly the delay that the client adds to a normal failover.
const (
	roundPauseMin = 5 * time.Millisecond
	roundPauseMax = 25 * time.Millisecond
)

// schedule starts a round of the leader search, and sets the time of the next round.
func (s *search) schedule() {
	s.round++
	// Clients in other processes may be searching too. Back off as the search gets older, and if the nodes answer
	// slowly.
	backoff := max(s.searchPause, min(time.Duration(s.now-s.since)/16, s.c.RetryMax), s.helloTook)
	backoff = min(backoff, s.c.Timeout/4) // a command must not time out between two rounds
	s.roundAt = s.now + int64(s.jitter(max(s.pause, roundPauseMin, backoff)))
	s.pause = min(2*s.pause, s.c.RetryMax, roundPauseMax)
}

// ask starts a new round of the search, and asks every node who the leader is.
func (s *search) ask() {
	s.schedule()
	s.releaseParked()
	if s.current != nil && s.current.spare {
		s.do(effectHello, s.current)
	}
	s.askAll(s.book.all())
}

// askAll calls askOne for each address. If an address may be a load balancer's, it may first reconnect, to reach
// another node.
func (s *search) askAll(addrs []string) {
	for _, a := range addrs {
		if p := s.at(a); p != nil {
			s.redial(p)
		}
		s.askOne(a)
	}
}

// askOne asks the node at addr who the leader is, unless it has already been asked in this round.
func (s *search) askOne(addr string) {
	switch p := s.at(addr); {
	case p == nil:
		s.dial(addr)
	case !p.dialing && p.asked != s.round:
		p.asked = s.round
		s.do(effectHello, p)
	}
}

// at returns the contact on which to ask addr, or nil if there is none.
func (s *search) at(addr string) *contact {
	for _, p := range s.contacts {
		if p.addr == addr && !p.parked && (!p.spare || p != s.current) {
			return p
		}
	}
	return nil
}

func (s *search) dialed(p *contact) {
	if p.closed { // the connection was reset at once, and that event arrived first
		return
	}
	s.answeredAfter(time.Duration(s.now - p.since))
	p.dialing, p.asked, p.since = false, s.round, s.now
	switch {
	case s.state == stateConnected, s.state == stateReturning:
		s.close(p)
	case !s.state.queued():
		s.do(effectHello, p)
	}
}

// ended handles a failed dial or the end of a connection.
func (s *search) ended(p *contact, err error) {
	s.noteFailure(p, err)
	if p.closed { // the search has closed it
		return
	}
	s.remove(p)
	s.poll.fail(p.addr)
	// The first round tries only one address, so there is nothing else to wait for.
	if s.state == stateFollowing && p.addr == s.finding.addr || s.state == stateSearching && s.round == 1 && p.dialing {
		s.roundAt = s.now
	}
}

// welcomed handles a node's report of who the leader is.
func (s *search) welcomed(p *contact, w *Welcome, took time.Duration) {
	p.welcome, p.answered, s.helloTook = w, true, took
	s.answeredAfter(took)
	delete(s.failures, p.addr)
	if p == s.current && !s.state.asking() {
		s.book.adopt(w.Members)
	}
	s.book.note(p.addr, w, s.uuid)
	switch s.state {
	case stateConnected, stateRelayed:
		s.probe(p)
	case stateFollowing, stateSearching, stateConfirmed:
		s.poll.add(p, w)
		s.noteLeader(w)
		if p == s.current && w.Leader == w.Node {
			s.confirm()
		}
		if s.state == stateFollowing {
			if p.addr == s.finding.addr && !p.closed {
				s.roundAt = s.now // the one node has answered
			}
		} else if leader := s.book.prefer(w.Leader, w.Members[w.Leader]); leader != "" && w.Leader != w.Node {
			s.askOne(leader)
		}
	}
}

// confirm records that the current node, which was silent for too long, is still the leader.
func (s *search) confirm() {
	if s.state == stateSearching { // leave time to dial the other nodes
		s.state, s.roundAt = stateConfirmed, max(s.roundAt, s.now+s.attemptTimeout/2)
	}
	s.do(effectWaitLonger, s.current)
}

// end ends the search, makes p the current connection and closes all others.
func (s *search) end(p *contact) {
	s.effects = append(s.effects,
		effect{kind: effectAttach, contact: p, publish: s.state == stateSearching || s.state == stateConfirmed})
	s.book.adopt(p.welcome.Members)
	s.settle(p)
	if s.uuid == "" && p.welcome.Founding == "" {
		s.scheduleRefresh(refreshMin)
	} else {
		s.scheduleRefresh(refreshInterval)
	}
}

// settle enters the state in which p serves the client.
func (s *search) settle(p *contact) {
	s.state, s.finding, s.leader = stateConnected, nil, nil
	if p.relayed() {
		s.state = stateRelayed
	}
	s.closeOthers(p)
}

// closeOthers closes all connections except keep, which may be nil. It lets dials finish, because the next search would
// only repeat their handshakes.
func (s *search) closeOthers(keep *contact) {
	for _, p := range slices.Clone(s.contacts) {
		if p != keep && !p.dialing {
			s.close(p)
		}
	}
}

func (s *search) close(p *contact) {
	s.remove(p)
	s.do(effectClose, p)
}

func (s *search) remove(p *contact) {
	p.closed = true
	s.contacts = slices.DeleteFunc(s.contacts, func(other *contact) bool { return other == p })
}
