package paxos

import (
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// election knows who leads, and decides when it is time for another leader (Paxos Made Simple, section 2.4). The
// proposer then stands for election. Safety rests on ballots and quorums alone, not on anything here.
type election struct {
	*env
	members *membership
	lease   *grantor

	role     Role
	leader   wire.NodeID // 0: not known
	ballot   wire.Ballot // our own when probing, preparing or leading; else the leader's
	heard    uint64      // tick of the leader's last sign of life
	deadline uint64      // tick at which silence becomes an election
	beat     uint64      // tick of our last heartbeat, beacon or probe
	doubted  bool        // a message since the leader's last sign of life suggests that it no longer leads (rest.go)
	silence  silence
	spread   spread
}

// due reports whether it is time to stand for election.
func (e *election) due() bool { return e.now >= e.deadline }

// beatDue reports whether it is time for the next heartbeat, beacon or probe.
func (e *election) beatDue() bool { return e.now-e.beat >= uint64(e.c.HeartbeatTicks) }

// restart draws the tick at which silence becomes an election. It is random so that two followers of a dead
// leader don't prepare against each other again and again.
func (e *election) restart() { e.waitFor(uint64(e.c.ElectionTicks), uint64(e.c.ElectionTicks)) }

// waitFor starts an election after so many ticks, and up to spread more.
func (e *election) waitFor(ticks, spread uint64) { e.deadline = e.now + ticks + e.rng.below(spread) }

// letOthersLead delays our next election, so that another node wins first.
func (e *election) letOthersLead() { e.deadline += 4 * uint64(e.c.ElectionTicks) }

// follow notes a sign of life of the leader of ballot b, and reports whether this leadership is new to us.
func (e *election) follow(leader wire.NodeID, b wire.Ballot) (changed bool) {
	if e.leader == leader {
		e.waited(e.now - e.heard)
	} else {
		e.silence.since = e.now
	}
	if changed = e.leader != leader || e.ballot != b; changed {
		e.leader, e.ballot = leader, b
		e.event(Event{Kind: EventFollowing, Peer: leader, Ballot: b})
	}
	e.heard, e.doubted = e.now, false
	if p := e.patience(); p < uint64(e.c.ElectionTicks) {
		e.waitFor(p, p/2+1)
	} else {
		e.restart()
	}
	return changed
}

// giveUpLeader stops following a leader that has been silent for too long.
func (e *election) giveUpLeader() {
	if e.leader != 0 {
		e.silence.given, e.leader = e.leader, 0
	}
}

// welcomes reports whether node n may start an election: we hear no leader, and neither a lease nor a favourite is in
// the way.
func (e *election) welcomes(n wire.NodeID) bool {
	silent := e.now - e.heard
	quiet := e.leader == 0 || silent+2*uint64(e.c.HeartbeatTicks) >= uint64(e.c.ElectionTicks) || silent >= e.patience()
	return quiet && e.role != Leader && !e.leasedFrom(n) && !e.standsBack(n)
}

// leasedFrom reports whether a grant forbids to promise node n anything.
func (e *election) leasedFrom(n wire.NodeID) bool {
	if plant.Is(plant.GrantOutwaited) && e.now-e.heard >= e.patience() {
		return false
	}
	return e.lease.blocks(n)
}

// leaderGone makes a follower of node n start an election soon.
func (e *election) leaderGone(n wire.NodeID) {
	if e.role != Follower || n == 0 || e.leader != n {
		return
	}
	e.leader = 0
	soon := e.now + 1 + e.rng.below(uint64(2*e.c.HeartbeatTicks))
	e.deadline = min(e.deadline, soon)
}

// onResign handles a leader's word that it no longer leads at a ballot.
func (e *election) onResign(m *wire.Message) {
	e.lease.release(m.From, m.Ballot)
	if m.Ballot == e.ballot && e.leader == m.From {
		late := e.now-e.heard >= farewellTicks // after its last heartbeat: it has told its successor first
		e.leaderGone(m.From)
		if f := e.members.favourite(); late || f != 0 && f != m.From && f != e.c.Self {
			e.deadline += 4 * uint64(e.c.HeartbeatTicks) // it leaves in favour of that one
		}
	}
}
