package paxos

import "github.com/paxbench/paxbench/wire"

// This file lets the learner catch up. It sends a Fetch for the chosen slots that it missed and receives one Learn per
// slot.
//
// With flow control (link.go), the learner asks for all that it lacks, and asks again whenever something has arrived. The
// peer leaves out what is still on its way, and sends what its link has room for. A peer without flow control would
// answer each request in full, so the learner asks it for one reply at a time.

// One reply holds up to fetchSlots slots and about fetchBytes. With flow control, the requests reach up to
// fetchAheadSlots and about fetchAheadBytes beyond the chosen prefix, in at most fetchRuns runs of missing slots.
const (
	fetchSlots    = 128
	fetchSlotsMin = 4
	fetchBytes    = 4 << 20

	fetchAheadSlots = 4096
	fetchAheadBytes = 32 << 20
	fetchRuns       = 4
)

// fetchState tracks a follower's progress in fetching the slots that it missed.
type fetchState struct {
	stuck wire.Slot // first slot missing from the chosen prefix at the last check
	since uint64    // tick at which the stuck field last changed
	until wire.Slot // last slot requested, or 0 if no Fetch is outstanding
	asked wire.Slot // highest value of until; a Fetch may ask for less than an earlier one that is still being answered
	sent  uint64    // tick of the last Fetch
	size  int       // size of the largest recent Learn frames, used to estimate how many slots to fetch next

	paced   bool // the last Fetch went to a peer with flow control
	due     bool // that peer is to be asked again with the next Output
	crowded bool // see Replica.Crowded

	missed wire.Slot // highest slot whose Accept from the leader was dropped for lack of space
	again  bool      // frames were dropped since the last Fetch, so retry without the full timeout
}

// reset clears everything except the estimated value size.
func (f *fetchState) reset() { *f = fetchState{size: f.size} }

// missed notes that proposals at ballot b up to slot s were dropped for lack of space. See Replica.Missed.
func (l *learner) missed(b wire.Ballot, s wire.Slot) {
	l.fetch.again = true
	if b == l.ballots.classic(l.election.ballot) && s > l.chosen && s-l.chosen <= wire.SlotsAheadMax {
		l.fetch.missed = max(l.fetch.missed, s)
	}
}

// fromLeader returns the leader and the last slot to fetch from it. leader is 0 if no other node is known to lead.
func (l *learner) fromLeader() (leader wire.NodeID, upTo wire.Slot) {
	if l.election.leader == l.c.Self {
		return 0, 0
	}
	upTo = l.told.upTo
	if l.hasSpace() { // without space, the missed values would be refused again
		upTo = max(upTo, l.fetch.missed)
	}
	return l.election.leader, l.worthLearning(upTo)
}

// fetchTick requests missing chosen slots once the chosen prefix has not grown for two ticks. It also requests values
// that were dropped earlier for lack of space. It runs on every tick of a follower.
func (l *learner) fetchTick() {
	f := &l.fetch
	if from, upTo := l.mode.source(); from == 0 || upTo <= l.chosen {
		f.until = 0
		return
	}
	if f.stuck != l.chosen+1 {
		f.stuck, f.since = l.chosen+1, l.now
		return
	}
	timeout := uint64(2)
	if f.until != 0 && !f.again {
		if timeout = uint64(l.c.RetransmitTicks); f.paced { // asking again costs little, but back off
			timeout = min(max((l.now-f.since)/4, 2), timeout)
		}
	}
	if l.now-f.since >= timeout && (f.until == 0 || l.now-f.sent >= timeout) {
		l.sendFetch()
	}
}

// fetchMore keeps a peer with flow control sending. It is called once per Output.
func (l *learner) fetchMore() {
	if l.fetch.due {
		l.fetch.due, l.fetch.until = false, 0
		l.sendFetch()
	}
}

// sendFetch requests the next slots above the chosen prefix from a node that has them.
func (l *learner) sendFetch() {
	from, upTo := l.mode.source()
	if from == 0 || upTo <= l.chosen {
		return
	}
	f, i := &l.fetch, l.index(from)
	f.sent, f.again, f.paced = l.now, false, i >= 0 && l.peers[i].link.Window != 0
	n, bytes := fetchSlots, fetchBytes
	if f.paced {
		n, bytes = fetchAheadSlots, fetchAheadBytes
	}
	if f.crowded {
		n = 1
	} else if f.size > 0 {
		n = min(max(bytes/f.size, fetchSlotsMin), n, max(l.fetchLimit/f.size, 1))
	}
	f.until = min(upTo, l.chosen+wire.Slot(n))
	f.asked = max(f.asked, f.until)
	if !f.paced {
		l.ask(from, f.until)
		return
	}
	for next, runs := l.chosen+1, 0; next <= f.until && runs < fetchRuns; next++ {
		first := next
		for ; next <= f.until && !l.hasValue(next); next++ {
			if next > l.log.last() {
				next = f.until
			}
		}
		if next > first {
			l.send(from, &wire.Message{Kind: wire.KindFetch, Slot: first, Until: next - 1}, 0)
			runs++
		}
	}
}

// hasValue reports whether slot s will join the chosen prefix without another Learn.
func (l *learner) hasValue(s wire.Slot) bool {
	e := l.log.get(s)
	return e != nil && e.frame != nil && (e.chosen || e.ballot == l.told.ballot)
}

// ask sends node n a Fetch for the slots in the range (l.chosen, until].
func (l *learner) ask(n wire.NodeID, until wire.Slot) {
	l.send(n, &wire.Message{Kind: wire.KindFetch, Slot: l.chosen + 1, Until: until}, 0)
}

// fetchesFromOther reports whether a leader other than node n supplies the slots that we lack. Asking n as well could make
// both send a snapshot.
func (l *learner) fetchesFromOther(n wire.NodeID) bool {
	leader, upTo := l.fromLeader()
	fetching := l.c.Mode == ModeMulti && leader != 0 && upTo > l.chosen
	return fetching && leader != n
}

// catchUpWith asks the sender of m for the chosen slots that we lack, as log entries or as a snapshot. Catching up
// makes the sender's next promise smaller.
func (l *learner) catchUpWith(m *wire.Message) {
	if until := max(m.Trimmed, min(m.Chosen, l.chosen+fetchSlots)); until > l.chosen && !l.fetchesFromOther(m.From) {
		l.ask(m.From, until)
	}
}

// onFetch sends a peer the chosen values that it requested and returns their size in bytes. Any replica that has the
// values may reply. ok is false if the log no longer holds the first one.
func (l *learner) onFetch(m *wire.Message, from int) (sent int, ok bool) {
	if m.Slot == 0 {
		return 0, false
	}
	if m.Slot <= l.trimmed {
		if !l.goesWithoutSnapshot(m, from) {
			l.event(Event{Kind: EventPeerBehind, Peer: m.From, Slot: m.Slot})
		}
		return 0, false
	}
	if l.peers[from].link.Window != 0 {
		l.servesUntil = l.now + uint64(l.c.RetransmitTicks)
	}
	l.eachInReply(m, m.Until, from, func(s wire.Slot, e *entry) bool {
		sent += e.frame.Len()
		l.sendChosen(m.From, s, e)
		l.noteSent(e, nodeSet(0).with(from))
		return true
	})
	return sent, true
}

// eachInReply calls fn, until it returns false, for the slots from m.Slot to until that the reply to m includes. m.Slot
// must not be trimmed. It ends with the first slot that has no entry, which Replica.Lacks then reports.
//
// A link that new slots keep full must not starve the old ones, nor idle between two large ones. So the sender may always
// have its next two slots on their way, and one window of slots unless the link is overfull.
func (l *learner) eachInReply(m *wire.Message, until wire.Slot, from int, fn func(wire.Slot, *entry) bool) {
	k, room, share, slots := &l.peers[from].link, 2*fetchBytes, 0, 0
	if k.Window != 0 {
		room, share = min(room, k.room()), min(k.Window, k.room()+2*k.Window, fetchBytes)
	}
	for s := m.Slot; s <= min(until, l.chosen, m.Slot+fetchAheadSlots) && slots <= fetchSlots &&
		(room > 0 || share > 0 || s <= m.Chosen+2); s++ {
		e := l.log.get(s)
		if e == nil {
			fn(s, nil)
			return
		}
		if share -= int(e.size); l.onItsWay(e, from) {
			continue
		}
		if room, slots = room-int(e.size), slots+1; !fn(s, e) {
			return
		}
	}
}

// sendChosen sends a peer the chosen value of slot s.
func (l *learner) sendChosen(to wire.NodeID, s wire.Slot, e *entry) {
	l.send(to, &wire.Message{Kind: wire.KindLearn, Ballot: e.ballot, Slot: s, Value: e.value()}, 0)
}
