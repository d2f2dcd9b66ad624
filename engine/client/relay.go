package client

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// A client that cannot reach the leader is served through a follower, which forwards its commands and answers its
// queries. That costs an extra hop, so the client does it only after the leader has been silent for a while, and keeps
// trying to reach the leader.

// relayAfter is how long a search waits for the leader that a follower has named before it settles for that follower.
// After a crash, the followers have usually given up on the leader by then.
const relayAfter = 100 * time.Millisecond

// probeInterval is the shortest time between two attempts of a relayed client to reach the leader.
const probeInterval = 500 * time.Millisecond

// relayed reports whether a follower serves the client on l. mu must be held, unless the caller is the manager.
func (l *link) relayed() bool { return l.forwarding.Load() && l.welcome.Leader != l.welcome.Node }

// noteLeader records what an answer says about the leader's silence. uuid is the client's cluster UUID, or "".
func (s *manager) noteLeader(w *Welcome, uuid string) {
	switch _, before := s.named[w.Leader]; {
	case w.Leader == w.Node && (uuid == "" || w.belongsTo(uuid)):
		s.c.discovery.heard(Now())
	case w.Forwards && !before && len(s.named) < reportedMax:
		if s.named == nil {
			s.named = make(map[wire.NodeID]int64)
		}
		s.named[w.Leader] = Now()
	}
}

// settlesFor reports whether the search should end with the follower that gave the answer a.
func (s *manager) settlesFor(a answer, now int64) bool {
	if !a.Forwards || s.confirmed || slices.ContainsFunc(s.poll.answers, func(b answer) bool {
		return b.link != nil && (b.Node == a.Leader || b.Node == b.Leader) && !b.excludes(a.Welcome)
	}) {
		return false
	}
	if s.lastFound != nil {
		return s.lastFound.welcome.Leader != s.lastFound.welcome.Node // the searcher has already waited
	}
	// A leader that answers other clients or other groups of this process is only slow.
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	since, wait := max(s.named[a.Leader], c.discovery.heardAt.Load()), max(int64(relayAfter), 4*int64(s.helloTook))
	if l := c.link; l != nil && !l.relayed() {
		since, wait = l.silentSince(since), max(wait, l.attemptTimeout/2)
	}
	return now-since >= wait
}

// keepRelay returns the current connection if its node still forwards, because a switch would resend everything.
// Otherwise it returns other.
func (s *manager) keepRelay(current, other *link) *link {
	if slices.ContainsFunc(s.poll.answers, func(a answer) bool { return a.link == current && a.Forwards }) &&
		current != nil {
		return current
	}
	return other
}

// relayThrough ends the search with a follower.
func (s *manager) relayThrough(l *link, now int64) {
	if !l.forwarding.Swap(true) {
		l.helloAt.Store(0) // this Hello must precede the requests, even if another is unanswered
		l.hello()
	}
	s.c.mu.Lock()
	if s.c.link == l {
		l.waitLonger(now)
	}
	s.c.mu.Unlock()
	s.probeAt = now + int64(probeInterval)
	s.end(l)
}

// probe handles an answer that arrives outside a search while the client is relayed. The follower's periodic answer
// starts an attempt to reach the leader, and the leader's answer ends the relaying.
func (s *manager) probe(current, l *link, w *Welcome, uuid string) {
	switch now := Now(); {
	case l != current && w.Leader == w.Node && (uuid == "" || w.belongsTo(uuid)):
		s.end(l)
	case l != current:
		l.close()
	case now >= s.probeAt:
		s.probeAt = now + int64(probeInterval)
		s.closeOthers(current)
		s.round++
		if leader := s.book.prefer(w.Leader, w.Members[w.Leader]); leader != "" {
			s.askOne(leader)
		}
		if s.book.mayBalance(current.addr) {
			s.askOne(current.addr)
		}
	}
}
