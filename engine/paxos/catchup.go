package paxos

import "github.com/paxbench/paxbench/wire"

// This file implements the first step of a membership change, in which the future members catch up with the leader. If
// the change took effect earlier, every slot could have to wait for a node that is far behind.
//
// The nodes catch up in timed rounds. If a future voter is still behind at the end of a round, the load may be more
// than it can follow. The leader then throttles its clients. Otherwise the change would either never complete, or stall
// writes for seconds when it does. A read replica is not part of any quorum, so it gets longer rounds instead.
// If the nodes keep falling behind all the same, the leader aborts the change, which would block every other one.

// catchUp is one timed round in which the future members try to catch up. It succeeds if they learn every slot up to
// goal before the round ends. Voters must also be fast enough that they would learn the slots chosen since then within
// the time voterRound.
type catchUp struct {
	goal      wire.Slot // the leader's chosen prefix at the start of the round
	from      wire.Slot // the future members' chosen prefix at the start of the round
	began     uint64    // tick at which the round began
	ticks     uint64    // length of the round
	succeeded bool

	quota   uint64 // number of batches that clients may propose per round, or 0 for no limit
	batches uint64 // number of batches proposed since the round began
}

// throttles reports whether the leader must delay new proposals, so that the future members can catch up. The limit
// from the last round stays in force until the change is complete. Otherwise those nodes would fall behind again before
// the change takes effect.
func (g *catchUp) throttles(now uint64) bool {
	return g.quota != 0 && g.batches > g.quota*(now-g.began)/g.ticks
}

// voterRound is the maximum length of a catch-up round for a change that affects the quorums, in multiples of
// ElectionTicks. After the change, writes may have to wait about this long for the new voter.
const voterRound = 2

// caughtUp reports whether the members of next could decide slots without a long wait.
func (l *leader) caughtUp(next *configuration) bool {
	g := &l.change.round
	prefix, up := l.prefixOf(next)
	if l.now-g.began > g.ticks+2*l.farthest(^nodeSet(0)) { // a joining node learns of a slot, fetches it and reports it
		l.nextRound(next, prefix)
	}
	if !up || prefix < g.goal {
		return false
	}
	lag, learned, elapsed := l.learner.chosen-prefix, prefix-g.from, wire.Slot(l.now-g.began)
	ok := l.addsReadReplica(next) || lag*elapsed <= learned*wire.Slot(voterRound*uint64(l.c.ElectionTicks)+
		2*l.farthest(^nodeSet(0)))
	g.succeeded = g.succeeded || ok
	return ok
}

// nextRound ends the current round and starts another. prefix is the future members' chosen prefix.
func (l *leader) nextRound(next *configuration, prefix wire.Slot) {
	last, timeout := l.change.round, uint64(l.c.ElectionTicks)
	g := catchUp{goal: l.learner.chosen, from: prefix, began: l.now, ticks: last.ticks}
	switch {
	case last.succeeded || g.from <= last.from:
		// Keep the round as it is. The nodes have caught up, or they made no progress because they are down or
		// receiving a snapshot. Neither a longer round nor less load would help.
	case l.addsReadReplica(next):
		g.ticks = min(2*g.ticks, changeStuck*timeout)
	case g.ticks < voterRound*timeout:
		g.ticks = voterRound * timeout
	case g.goal-g.from <= (g.from-last.from)*(changeStuck/voterRound):
		// Limit clients to half as many slots as the nodes learned in the last round. The case condition excludes a
		// node that is so slow that clients would be throttled for a long time.
		g.quota = uint64(g.from-last.from+1) / 2
	}
	l.change.round = g
}

// lagSample is how far the future members were behind the leader at one tick.
type lagSample struct {
	at            uint64
	prefix, slots wire.Slot
	grew          bool // the lag has grown since the previous sample, although they were learning
}

// fallsBehind reports whether the lag of next's members has grown in two periods in a row. One period is no evidence,
// because the nodes may have spent most of it on receiving a snapshot.
func (l *leader) fallsBehind(next *configuration) bool {
	last := l.change.lag
	if l.now-last.at < changeBehind*uint64(l.c.ElectionTicks) {
		return false
	}
	prefix, _ := l.prefixOf(next)
	slots := l.learner.chosen - prefix
	l.change.lag = lagSample{l.now, prefix, slots, prefix > last.prefix && slots > last.slots}
	return last.grew && l.change.lag.grew
}

// addsReadReplica reports whether the joining node is a read replica in next.
func (l *leader) addsReadReplica(next *configuration) bool {
	return l.change.join >= 0 && next.replicas.has(l.change.join)
}

// prefixOf returns the last chosen slot that both the joining node and a phase 2 quorum of next have learned. up is
// false if too few of those nodes respond.
func (l *leader) prefixOf(next *configuration) (prefix wire.Slot, up bool) {
	for i := range l.peers {
		s := l.learner.chosen
		if i != l.self {
			s = min(s, l.peers[i].chosen)
		}
		if s >= prefix && l.haveLearned(next, s) {
			prefix, up = s, true
		}
	}
	return prefix, up
}

// haveLearned reports whether the joining node and a phase 2 quorum of next are up and have learned slot s.
func (l *leader) haveLearned(next *configuration, s wire.Slot) bool {
	up := nodeSet(0).with(l.self)
	for i := range l.peers {
		if l.peers[i].chosen >= s && !l.silent(i, l.followers[i].seen, uint64(l.c.ElectionTicks)+1) {
			up = up.with(i)
		}
	}
	return next.chooses(up) && (l.change.join < 0 || up.has(l.change.join))
}
