package admission

import (
	"math"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

const (
	pollInterval     = 100 * time.Millisecond
	refusedPollEvery = 50 // a rejected peer is polled once in this many rounds
	quietPolls       = 20 // after this many rounds with nothing to do, only one round runs in this many intervals
	levelInterval    = 200 * time.Millisecond
	riseInterval     = 10 * time.Millisecond // replaces levelInterval while commands wait
	hashInterval     = 5 * time.Second
	explainAfter     = 3 * time.Second // a shorter wait is part of a normal start

	never = math.MaxInt64
)

// Peers lets Step reach the peers outside their connections. It is not used if the transport has no handshake.
type Peers struct {
	Ask        func(wire.NodeID) (transport.Standing, error) // fetches a peer's identity, and may wait for the network
	Disconnect func(wire.NodeID)
}

// schedule says when each part of Step is due. Only Step may use the fields other than news and wake.
type schedule struct {
	poll, levels, hashes int64 // by Host.Now
	rejoin               int64 // the same; it causes no wakeup of its own
	polls, hashRounds    int
	quiet                int    // consecutive polls with nothing to do
	waits                string // the last result of Waits
	explain              int64  // when to log it

	news atomic.Bool // there has been a handshake or a change of the members
	wake chan struct{}
}

func (s *schedule) start(now int64) {
	s.poll = now + int64(pollInterval)
	s.levels = now
	s.hashes = now
	s.wake = make(chan struct{}, 1)
}

// notify returns the polls to their full rate.
func (s *schedule) notify() {
	s.news.Store(true)
	await.Offer(s.wake, struct{}{})
}

// Wake returns a channel that receives a value when Step should run earlier than it has asked to.
func (a *Controller) Wake() <-chan struct{} { return a.schedule.wake }

// Step does the periodic work that is due: it polls identities, raises the levels and exchanges hashes. It returns the
// time until the next call, which is positive. An earlier call is harmless.
func (a *Controller) Step(peers Peers) time.Duration {
	s, now := &a.schedule, a.host.Now()
	if s.news.Swap(false) {
		if s.quiet >= quietPolls {
			s.poll = now
		}
		s.quiet = 0
	}
	a.catchUps.expire(now)
	if now >= s.levels || a.hurries() {
		s.levels = now + int64(levelInterval)
		if a.raiseLevels() {
			s.levels = never
		} else if a.hurries() {
			s.levels = now + int64(riseInterval)
		}
	}
	if now >= s.hashes {
		s.hashes = now + int64(a.c.HashInterval)
		s.hashRounds++
		a.exchangeHashes(s.hashRounds)
	}
	if now >= s.rejoin {
		s.rejoin = now + int64(rejoinInterval)
		a.askForGroups()
	}
	divergences := int64(never)
	if a.stepDivergences() {
		divergences = now + int64(divergenceInterval)
	}
	a.saveVerdictsIfDue(now)
	if a.registry == nil {
		s.poll = never
	} else if now >= s.poll { // last, because it may wait for the network
		s.poll = now + int64(a.pollRound(peers))
	}
	return time.Duration(max(min(s.poll, s.levels, s.hashes, divergences)-a.host.Now(), 1))
}

// pollRound polls the peers, and returns the time until the next round. It slows down while there is nothing to ask, to
// save wakeups on an idle node.
func (a *Controller) pollRound(peers Peers) time.Duration {
	s := &a.schedule
	s.polls++
	s.quiet++
	waits := a.Waits()
	a.explainWait(waits)
	if _, confirmed := a.UUID(); !confirmed || waits != "" {
		s.quiet = 0
	}
	ask := func(id wire.NodeID) (transport.Standing, error) {
		s.quiet = 0
		return peers.Ask(id)
	}
	a.poll(Peers{ask, peers.Disconnect}, s.polls%refusedPollEvery == 0)
	if s.quiet >= quietPolls {
		return quietPolls * pollInterval
	}
	return pollInterval
}

// explainWait logs why the node does not take part in its cluster, once for each reason that lasts.
func (a *Controller) explainWait(why string) {
	s, now := &a.schedule, a.host.Now()
	if why != s.waits {
		s.waits = why
		s.explain = now + int64(explainAfter)
	}
	if why != "" && now >= s.explain {
		s.explain = never
		a.c.Log.Warn(why)
	}
}
