package paxos

import "github.com/paxbench/paxbench/wire"

// This file lets the learner catch up. It sends a Fetch for the chosen slots that it missed and receives one Learn per
// slot.

// A follower fetches between fetchSlotsMin and fetchSlots slots at a time, aiming for a reply of fetchBytes. That is
// enough to keep a link busy for a round trip, but not enough to delay Accepts.
const (
	fetchSlots    = 128
	fetchSlotsMin = 4
	fetchBytes    = 4 << 20
)

// fetchState tracks a follower's progress in fetching the slots that it missed.
type fetchState struct {
	stuck wire.Slot // first slot missing from the chosen prefix at the last check
	since uint64    // tick at which the stuck field last changed
	until wire.Slot // last slot requested, or 0 if no Fetch is outstanding
	sent  uint64    // tick of the last Fetch
	size  int       // size of the last Learn frame, used to estimate how many slots to fetch next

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
		timeout = uint64(l.c.RetransmitTicks)
	}
	if l.now-f.since >= timeout && (f.until == 0 || l.now-f.sent >= timeout) {
		l.sendFetch()
	}
}

// sendFetch requests the next slots above the chosen prefix from a node that has them.
func (l *learner) sendFetch() {
	from, upTo := l.mode.source()
	if from == 0 || upTo <= l.chosen {
		return
	}
	n := fetchSlots
	if l.fetch.size > 0 {
		n = min(max(fetchBytes/l.fetch.size, fetchSlotsMin), fetchSlots)
	}
	l.fetch.until = min(upTo, l.chosen+wire.Slot(n))
	l.fetch.sent, l.fetch.again = l.now, false
	l.ask(from, l.fetch.until)
}

// ask sends node n a Fetch for the slots in the range (l.chosen, until].
func (l *learner) ask(n wire.NodeID, until wire.Slot) {
	l.send(n, &wire.Message{Kind: wire.KindFetch, Slot: l.chosen + 1, Until: until}, 0)
}

// catchUpWith asks the sender of m for the chosen slots that we lack, as log entries or as a snapshot. Catching up
// makes the sender's next promise smaller.
func (l *learner) catchUpWith(m *wire.Message) {
	if until := max(m.Trimmed, min(m.Chosen, l.chosen+fetchSlots)); until > l.chosen {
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
	for s, last := m.Slot, l.lastInReply(m.Slot, m.Until); s <= last; s++ {
		e := l.log.get(s)
		sent += e.frame.Len()
		l.sendChosen(m.From, s, e)
	}
	return sent, true
}

// lastInReply returns the last slot to include in the reply to a Fetch for the range [first, until]. The range must not
// start in a trimmed slot.
func (l *learner) lastInReply(first, until wire.Slot) wire.Slot {
	s := first
	for bytes := 0; s <= min(until, l.chosen, first+fetchSlots) && bytes < 2*fetchBytes; s++ {
		bytes += int(l.log.get(s).size)
	}
	return s - 1
}

// sendChosen sends a peer the chosen value of slot s.
func (l *learner) sendChosen(to wire.NodeID, s wire.Slot, e *entry) {
	l.send(to, &wire.Message{Kind: wire.KindLearn, Ballot: e.ballot, Slot: s, Value: e.value()}, 0)
}
