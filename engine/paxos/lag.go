package paxos

import "github.com/paxbench/paxbench/wire"

// This file measures how far each follower lags behind the leader, and keeps a lagging one from holding memory and
// bandwidth that the quorum does not need.

// Lag is how far a peer is behind the leader's chosen prefix, according to the peer's last message.
type Lag struct {
	Node  wire.NodeID
	Slots wire.Slot
	Ticks uint64 // time since the first of those slots was chosen; a lower bound if that slot has been trimmed
}

// AppendLags appends the lag of every peer that stores the log. It appends nothing unless this replica leads.
func (r *Replica) AppendLags(lags []Lag) []Lag {
	l := r.proposer.leading
	if l == nil {
		return lags
	}
	targets := r.members.replicationTargets().without(r.self) &^ r.aux.nodes
	for i, n := range r.nodes {
		if !targets.has(i) {
			continue
		}
		f, prefix := &l.followers[i], min(r.peers[i].prefix, r.learner.chosen)
		if at, ok := r.log.chosenAt(max(prefix+1, r.log.first())); prefix == r.learner.chosen {
			f.lacksSince = r.now
		} else if ok && (prefix >= r.learner.trimmed || at < f.lacksSince) {
			f.lacksSince = at
		}
		lags = append(lags, Lag{n, r.learner.chosen - prefix, r.now - f.lacksSince})
	}
	return lags
}

// recipients returns the nodes to which the Accept for slot s goes. It leaves out those that lag, if the others are a
// quorum. They fetch the slot from the log once it is chosen, at the pace of their links.
func (l *leader) recipients(s wire.Slot) nodeSet {
	to, lagging, slowDisks := l.asked(s)|l.members.replicas, nodeSet(0), nodeSet(0)
	for i := range l.peers {
		if to.has(i) && l.lags(i) {
			lagging = lagging.with(i)
		} else if l.peers[i].writeTicks != 0 {
			slowDisks = slowDisks.with(i)
		}
	}
	if lagging != 0 && !l.members.configOf(s).chooses(to&l.alive()&l.withLogSpace()&^lagging&^slowDisks) {
		lagging &= l.members.replicas
	}
	l.leftOut = lagging
	return to &^ lagging
}

// lags reports whether peer i is better served from the log. That is so once its link needs more than a second for slots
// that are already chosen, and then until the link has capacity to spare. It is also so if the peer might have no space
// for a vote so far ahead, or may not vote at all: it would drop the value, and fetch it again.
func (l *leader) lags(i int) bool {
	k := &l.peers[i].link
	if k.Window == 0 {
		return false
	}
	backlogged := int64(k.Backlog) > l.log.ahead()+int64(min(k.Bandwidth, fetchAheadBytes))
	stillFull := l.leftOut.has(i) && k.Backlog > k.Window
	if backlogged || stillFull || l.followers[i].passive {
		return true
	}
	prefix := min(l.peers[i].prefix, l.learner.chosen)
	return l.learner.chosen-prefix > wire.SlotsAheadMax/2 || l.log.bytesAbove(prefix) > l.c.AheadBytesMax/2+int64(k.Window)
}
