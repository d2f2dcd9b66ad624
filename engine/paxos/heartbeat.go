package paxos

import "cmp"

// This file decides when a leader sends heartbeats. Safety does not depend on it.

// Pace multiplies a leader's heartbeat interval by factor, up to a third of the election timeout. No timeout changes. It
// is for a busy node whose peers detect its failure by other means, as they do for quiescent groups.
func (r *Replica) Pace(factor int) {
	if l := r.proposer.leading; l != nil {
		if l.pace > 1 || factor > 1 {
			l.pacedUntil = r.now + uint64(r.c.ElectionTicks)
		}
		l.pace = factor
	}
}

// heartbeatTicks returns the current heartbeat interval.
func (l *leader) heartbeatTicks() int {
	if l.pace <= 1 || !l.steady() {
		return l.c.HeartbeatTicks
	}
	return max(l.c.HeartbeatTicks, min(l.pace*l.c.HeartbeatTicks, l.c.ElectionTicks/3))
}

// replyTicks returns the time within which a healthy node replies: normally the given number of heartbeat intervals, but
// more while Pace makes heartbeats rare.
func (l *leader) replyTicks(beats int) int {
	if l.now < l.pacedUntil {
		return max(beats*l.c.HeartbeatTicks, 2*l.c.ElectionTicks/3)
	}
	return beats * l.c.HeartbeatTicks
}

// nextHeartbeat returns the tick at which the next heartbeat is due. An Accept restarts a follower's election timer and
// announces the chosen prefix, and its reply shows that the follower is up, so an Accept postpones the heartbeat. It
// does so only a few times in a row, because only heartbeats carry the log checksum and only their replies report a full
// log or a slow state machine.
func (l *leader) nextHeartbeat() uint64 {
	every := l.heartbeatTicks()
	due := l.election.beat + uint64(every)
	if l.idles() {
		return due + uint64(every)
	}
	if l.proposed < l.election.beat || !l.onlyKeepsAlive(max(every, 2*l.c.HeartbeatTicks)) {
		return due
	}
	latest := l.election.beat + uint64(l.c.ElectionTicks/3*max(l.pace, 1))
	return max(due, min(l.proposed+uint64(every), latest))
}

// idles reports whether the leader sends only every second heartbeat, because it has proposed nothing for an election
// timeout and all nodes reply. Waking up for heartbeats is most of the cost of an idle node.
func (l *leader) idles() bool {
	return l.c.halvesHeartbeats() && l.now-l.proposed >= uint64(l.c.ElectionTicks) && l.inFlight() == 0 &&
		l.onlyKeepsAlive(3*l.c.HeartbeatTicks) && cmp.Or(l.c.Prefer, l.c.Self) == l.c.Self
}

// onlyKeepsAlive reports whether heartbeats have no other purpose right now than to show that the leader is up. Leases,
// reads, auxiliary nodes and membership changes depend on them, and so does a node that looks for a leader or has not
// replied within the given number of ticks.
func (l *leader) onlyKeepsAlive(ticks int) bool {
	if !l.steady() || l.c.Lease != 0 {
		return false
	}
	targets := l.members.replicationTargets().without(l.self)
	for i := range l.peers {
		if f := &l.followers[i]; targets.has(i) && (f.needsHeartbeat || l.now-f.seen >= uint64(ticks)) {
			return false
		}
	}
	return true
}

// steady reports whether the leader uses its ticks only for heartbeats and retransmissions.
func (l *leader) steady() bool {
	return l.c.Mode == ModeMulti && l.aux.nodes == 0 && len(l.reads.queue) == 0 && l.inherited && !l.change.on &&
		l.members.joining == 0 && !l.members.removed && l.members.stable() && l.resigning == nil
}
