package explore

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file holds the parts of the search that are specific to fast mode. Ballots come in pairs (Fast Paxos, sections
// 3.1 and 3.2). An even counter is a fast ballot, at which any node sends values directly to the acceptors, and each
// acceptor votes for the first value that it receives. The next counter is the same owner's classic ballot, which
// recovers individual slots. So a slot can have several values at a fast ballot, choosing one takes a larger quorum,
// and a promise for the classic ballot applies to a single slot.

// fast reports whether b is a fast ballot.
func (v *interner) fast(b wire.Ballot) bool { return v.scope.Fast && b.Counter()&1 == 0 }

// allSlotsBallot returns the ballot that a promise for b in one slot implies for all slots. In fast mode that is the
// fast ballot of b's pair; otherwise it is b.
func (n *node) allSlotsBallot(b wire.Ballot) wire.Ballot {
	if n.c.Fast {
		return b &^ (1 << 32)
	}
	return b
}

// quorum returns the number of votes needed to choose a value at ballot b: a majority, or three quarters at a fast
// ballot (Fast Paxos, section 3.1). It does not use the core's computation, because that is under test.
func (v *interner) quorum(b wire.Ballot) int {
	n := v.scope.Nodes
	if v.fast(b) {
		return (3*n + 3) / 4
	}
	return n/2 + 1
}

// oneVote checks that each node votes at most once per slot and ballot (S2; action 2b in Fast Paxos, section 3.1).
func (t *truth) oneVote() *Violation {
	for i, f := range t.nodes {
		for k := 1; k < len(f.votes); k++ {
			if a, b := f.votes[k-1], f.votes[k]; a.slot == b.slot && a.ballot == b.ballot {
				return &Violation{"S2", wire.NodeID(i + 1), a.slot,
					fmt.Sprintf("votes for %s and for %s at ballot %v", t.v.name(a.value), t.v.name(b.value), a.ballot)}
			}
		}
	}
	return nil
}

// fastTally is a node's count of the votes for one value at a fast ballot.
type fastTally struct {
	slot   wire.Slot
	ballot wire.Ballot
	tag    uint64
	nodes  uint64
}

// fastTallies checks property T in fast mode. Each vote that node i has counted must be durable for that exact value,
// and each promise must be durable for that exact slot.
func (t *truth) fastTallies(i int, f *facts) *Violation {
	for j, other := range t.nodes {
		for _, c := range f.counted {
			if c.nodes&(1<<j) != 0 && !slices.ContainsFunc(other.votes, func(v vote) bool {
				return v.slot == c.slot && v.ballot == c.ballot && t.v.tag(v.value) == c.tag
			}) {
				return &Violation{"T", wire.NodeID(i + 1), c.slot,
					fmt.Sprintf("counts a vote of node %d at ballot %v for tag %x that its disk does not hold", j+1,
						c.ballot, c.tag)}
			}
		}
		for _, c := range f.asked {
			if c.nodes&(1<<j) != 0 && other.slotPromise(c.slot) < c.ballot {
				return &Violation{"T", wire.NodeID(i + 1), c.slot,
					fmt.Sprintf("counts a promise of node %d at ballot %v, whose disk holds promise %v", j+1, c.ballot,
						other.slotPromise(c.slot))}
			}
		}
	}
	return nil
}

// slotPromise returns the durable promise that applies to slot s.
func (f *facts) slotPromise(s wire.Slot) wire.Ballot { return max(f.promise, of(f.slots, s)) }

// tag returns the tag of a value.
func (v *interner) tag(id valueID) uint64 {
	return parseBatch([]byte(v.values[id-1])).Tag()
}

// keepSlot tracks the per-slot promise in a durable record, and checks that the promise never decreases (S5).
func (n *node) keepSlot(r *record) {
	if !n.c.Fast || r.Slot == 0 {
		return
	}
	if was := of(n.slots, r.Slot); r.Ballot < was {
		n.fail("S5", r.Slot, "%v at ballot %v is recorded after a promise of ballot %v in that slot", r.Kind,
			r.Ballot, was)
	}
	for len(n.slots) <= int(r.Slot) {
		n.slots = append(n.slots, 0)
	}
	n.slots[r.Slot] = max(n.slots[r.Slot], r.Ballot)
}

// recoveredSlots checks that a restarted node remembers its per-slot promises.
func (n *node) recoveredSlots() {
	for s, want := range n.slots {
		if got := promisedIn(n.r, wire.Slot(s)); got < want {
			n.fail("S5", wire.Slot(s), "restarted with promise %v in the slot, but promise %v was durable", got, want)
		}
	}
}

// emitFast checks S3 for the messages that exist only in fast mode.
func (n *node) emitFast(m *wire.Message) {
	switch {
	case m.Scope == wire.ScopeSlot && m.Kind == wire.KindPrepare, m.Kind == wire.KindPromise &&
		m.Ballot != n.allSlotsBallot(m.Ballot):
		if got := max(n.promise, of(n.slots, m.Slot)); got < m.Ballot {
			n.fail("S3", m.Slot, "sends %v at ballot %v, but its disk holds promise %v", m.Kind, m.Ballot, got)
		}
	case m.Kind == wire.KindFastAccepted:
		for i := range m.Count {
			if s := m.Slot + wire.Slot(i); !slices.ContainsFunc(n.voted, func(v vote) bool {
				return v.slot == s && v.ballot == m.Ballot && n.v.tag(v.value) == m.Tag+uint64(i)
			}) {
				n.fail("S3", s, "sends FastAccepted at ballot %v for tag %x, but its disk does not hold the vote",
					m.Ballot, m.Tag+uint64(i))
			}
		}
	}
}

// beyond reports whether m concerns a slot above the scope's bound. Such messages are dropped.
func (c *Scope) beyond(m *wire.Message) bool {
	switch m.Kind {
	case wire.KindAccept, wire.KindLearn, wire.KindFetch:
	case wire.KindPrepare:
		if m.Scope != wire.ScopeSlot {
			return false
		}
	case wire.KindFastAccepted, wire.KindFastChosen, wire.KindChosen:
	default:
		return false
	}
	return m.Slot > c.Slots
}

// isOpen reports whether the node is a coordinator with an undecided slot whose recovery has not started.
func (n *node) isOpen(st *paxos.Status) bool {
	if st.Role != paxos.Leader {
		return false
	}
	used, recoveries := wire.Slot(fastOf(n.r).FieldByName("used").Uint()), leaderOf(n.r).FieldByName("recoveries")
	log := reflect.ValueOf(n.r).Elem().FieldByName("log")
	base := wire.Slot(log.FieldByName("base").Uint())
	for s := st.Chosen + 1; s <= min(used, n.c.Slots); s++ {
		if i := int(s - base); i < int(log.FieldByName("count").Int()) {
			e := entryAt(log, i)
			if e.FieldByName("chosen").Bool() || e.FieldByName("ballot").Uint() > uint64(st.Ballot) {
				continue
			}
		}
		found := false
		for i := range recoveries.Len() {
			found = found || recoveries.Index(i).Elem().FieldByName("slot").Uint() == uint64(s)
		}
		if !found {
			return true
		}
	}
	return false
}

// recoverLate ticks the coordinator until it starts to recover all open slots, however recently they were opened.
// Heartbeats from that period are dropped, as the network may always do.
func (n *node) recoverLate() {
	n.quietBeats = true
	for range holeTicks + 1 {
		n.tick()
		if n.r.Status().Role != paxos.Leader {
			panic("BUG: explore: waiting for a slot ended a leadership: electionTicks is too small")
		}
		n.collect()
	}
	n.quietBeats = false
	n.count("slots settled late")
}

// counts reports whether a node with status st keeps a single-value tally of the votes at ballot b. In fast mode every
// node does so at a classic ballot. Otherwise only the leader does, at its own ballot.
func (n *node) counts(st *paxos.Status, b wire.Ballot) bool {
	if n.c.Fast {
		return b != n.allSlotsBallot(b)
	}
	return st.Role == paxos.Leader && b == st.Ballot
}

// fastOf returns the replica's fast-mode state.
func fastOf(r *paxos.Replica) reflect.Value {
	return reflect.ValueOf(r).Elem().FieldByName("mode").Elem().Elem()
}

// fastTallies returns a replica's tallies of fast votes and of per-slot promises.
func fastTallies(r *paxos.Replica) (votes []fastTally, promises []tally) {
	log := reflect.ValueOf(r).Elem().FieldByName("log")
	base := wire.Slot(log.FieldByName("base").Uint())
	for i := range held(log) {
		v := entryAt(log, i).FieldByName("fast")
		if v.IsNil() {
			continue
		}
		values := v.Elem().FieldByName("values")
		for k := range values.Len() {
			t := values.Index(k)
			votes = append(votes, fastTally{
				slot: base + wire.Slot(i), ballot: wire.Ballot(v.Elem().FieldByName("ballot").Uint()),
				tag: t.FieldByName("tag").Uint(), nodes: t.FieldByName("nodes").Uint(),
			})
		}
	}
	l := leaderOf(r)
	if !l.IsValid() {
		return votes, nil
	}
	for list, i := l.FieldByName("recoveries"), 0; i < list.Len(); i++ {
		u := list.Index(i).Elem()
		g := u.FieldByName("grants")
		promises = append(promises, tally{wire.Slot(u.FieldByName("slot").Uint()),
			wire.Ballot(g.FieldByName("ballot").Uint()), g.FieldByName("nodes").Uint()})
	}
	return votes, promises
}

// promisedIn returns the promise that applies to slot s in a replica.
func promisedIn(r *paxos.Replica, s wire.Slot) wire.Ballot {
	v := reflect.ValueOf(r).Elem()
	all, log := wire.Ballot(v.FieldByName("acceptor").FieldByName("promised").Uint()), v.FieldByName("log")
	base := log.FieldByName("base").Uint()
	if i := int(uint64(s) - base); uint64(s) >= base && i < int(log.FieldByName("count").Int()) {
		return max(all, wire.Ballot(entryAt(log, i).FieldByName("promised").Uint()))
	}
	return all
}

// blankFast implements Reductions.Unread for fast-mode messages by clearing the chosen prefix where the receiver
// ignores it. Receivers use only the coordinator's prefix, except to send Fetches, and no fast-mode scope has Fetches.
func blankFast(m *wire.Message) {
	switch m.Kind {
	case wire.KindFastAccepted, wire.KindFastChosen, wire.KindChosen:
		m.Chosen = 0
	case wire.KindPromise:
		if m.Ballot.Counter()&1 == 1 {
			m.Chosen = 0
		}
	case wire.KindAccept:
		if m.From != m.Ballot.Node() {
			m.Chosen = 0
		}
	}
}

// countsNoVotes reports whether this node, as a follower, never counts votes, not even its own. Its memory then does
// not depend on what is durable, which Reductions.Sync requires. In fast mode, every node that may propose or lead
// counts votes.
func (n *node) countsNoVotes() bool {
	return !n.c.Fast || n.i > 0 && of(n.c.Values, n.i) == 0 && of(n.c.Campaigns, n.i) == 0
}
