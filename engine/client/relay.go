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

// slowestByte is the time that a byte takes on the slowest link that the client allows for, 1 Mbit/s.
const slowestByte = 8 * time.Microsecond

// relayed reports whether p is a follower that has been asked to serve the client.
func (p *contact) relayed() bool { return p.forwarding && p.welcome.Leader != p.welcome.Node }

// leads reports whether w comes from the leader of the client's cluster.
func (s *search) leads(w *Welcome) bool {
	return w.Leader == w.Node && (s.uuid == "" || w.belongsTo(s.uuid))
}

// noteLeader records when a follower first offers to forward to a leader.
func (s *search) noteLeader(w *Welcome) {
	if _, before := s.named[w.Leader]; w.Forwards && !before && len(s.named) < reportedMax {
		if s.named == nil {
			s.named = make(map[wire.NodeID]int64)
		}
		s.named[w.Leader] = s.now
	}
}

// settlesFor reports whether the search should end with the follower that gave the answer a.
func (s *search) settlesFor(a answer) bool {
	if !a.Forwards || s.state == stateConfirmed || slices.ContainsFunc(s.poll.answers, func(b answer) bool {
		return !b.from.closed && (b.Node == a.Leader || b.Node == b.Leader) && !b.excludes(a.Welcome)
	}) {
		return false
	}
	if s.state == stateFollowing {
		return s.finding.welcome.Leader != s.finding.welcome.Node // the searcher has already waited
	}
	// A leader that answers other clients or other groups of this process is only slow. So is one that is still
	// receiving a large request, because the Hello waits behind that.
	since, wait := max(s.named[a.Leader], s.leaderHeardAt), max(int64(relayAfter), 4*int64(s.helloTook))
	if s.current != nil && !s.current.relayed() {
		since, wait = max(since, s.heardAt), max(wait, s.attemptTimeout/2)+s.uploadTime
	}
	return s.now-since >= wait
}

// relayThrough ends the search with the follower p. It keeps the current connection instead if its node still forwards,
// because a switch would resend everything.
func (s *search) relayThrough(p *contact) {
	if slices.ContainsFunc(s.poll.answers, func(a answer) bool { return a.from == s.current && a.Forwards }) {
		p = s.current
		s.do(effectWaitLonger, p)
	}
	if !p.forwarding {
		p.forwarding = true
		s.do(effectForward, p)
	}
	s.probeAt = s.now + int64(probeInterval)
	s.end(p)
}

// probe handles an answer that arrives outside a search. The follower's periodic answer starts an attempt to reach the
// leader, and the leader's answer ends the relaying.
func (s *search) probe(p *contact) {
	switch w := p.welcome; {
	case p.closed || s.current == nil:
	case p != s.current && s.state == stateRelayed && s.leads(w):
		s.state, s.leader = stateReturning, p
	case p != s.current:
		s.close(p)
	case !p.relayed():
		s.settle(p)
	case s.now >= s.probeAt:
		s.state, s.probeAt, p.spare = stateRelayed, s.now+int64(probeInterval), true
		for _, other := range slices.Clone(s.contacts) {
			if other != p {
				s.closeIfSilent(other)
			}
		}
		s.round++
		if leader := s.book.prefer(w.Leader, w.Members[w.Leader]); leader != "" {
			s.askOne(leader)
		}
		if s.book.mayBalance(p.addr) {
			s.askOne(p.addr)
		}
	}
}
