package explore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// node is a running replica, together with its disk and every message that it has sent. Its state is a function of its
// inputs, so any visited state can be rebuilt by replaying them on a new node (see space.materialize).
//
// There is no separate network state. A sent message can be delivered at any time, any number of times or never, which
// models loss, duplication and reordering. So the network's content is simply the union of the nodes' sent messages.
type node struct {
	c     *Scope
	v     *interner
	i     int // node index
	r     *paxos.Replica
	trace func(format string, args ...any) // if not nil, receives a line of text for each effect

	disk    []recID // log records; disk[:synced] is durable
	synced  int
	base    int // length of disk at the last start
	waiting []waiting
	chosen  wire.Slot // highest slot delivered since the last start

	sent  []msgID // sorted
	voted []vote  // every vote that ever became durable, sorted
	got   []msgID // messages received, sorted; tracked only if Scope.Repeats is limited

	claimed    wire.Slot     // highest chosen prefix that the node announced without having learned it
	promise    wire.Ballot   // highest durable promise
	slots      []wire.Ballot // in fast mode, the highest durable promise for each slot
	spent      []wire.Ballot // ballots prepared before the last restart
	reached    wire.Slot     // highest slot ever delivered; tracked only in scopes with reads
	readFloor  wire.Slot     // lowest slot at which the pending read may be answered
	campaigns  int
	values     int
	crashes    int
	repeats    int
	reads      int
	led        bool // whether the node has been a candidate since its last start
	ticks      int  // ticks since the last start; not part of the encoded state
	open       int  // messages received since the output was last collected
	fault      *Violation
	coverage   map[string]uint64 // event counters, or nil if events are not counted
	muted      bool              // drop all outgoing messages
	quietBeats bool              // drop the messages that a leader repeats on every tick
	electionOn bool
}

// waiting is an outgoing message that is held back until the log is durable up to gate.
type waiting struct {
	id   msgID
	gate wire.LSN
}

// vote is a durable vote.
type vote struct {
	slot   wire.Slot
	ballot wire.Ballot
	value  valueID
}

func compareVotes(a, b vote) int {
	return cmp.Or(cmp.Compare(a.slot, b.slot), cmp.Compare(a.ballot, b.ballot), cmp.Compare(a.value, b.value))
}

// bareNode returns a newly started node with an empty disk.
func bareNode(c *Scope, v *interner, i int) *node {
	all := *c
	all.Beats = BeatAlways // the prelude needs heartbeats; begin restores the scope
	n := &node{c: &all, v: v, i: i}
	n.start()
	return n
}

func (n *node) id() wire.NodeID { return wire.NodeID(n.i + 1) }

// recovered returns the state that a replica recovers from the given records.
func recovered(v *interner, disk []recID) *paxos.State {
	st := paxos.NewState(0)
	for _, id := range disk {
		rec := v.records[id].Record
		must(st.Load(&rec))
	}
	return st
}

// start starts the replica from the node's disk.
func (n *node) start() {
	n.base, n.synced, n.chosen, n.ticks, n.led = len(n.disk), len(n.disk), 0, 0, false
	n.r = paxos.New(config(n.c, n.i, n.crashes), recovered(n.v, n.disk))
	n.recoveredSlots()
	if got := n.r.Status().Promised; got < n.promise {
		n.fail("S5", 0, "restarted with promise %v, but promise %v was durable", got, n.promise)
	}
	n.collect()
}

func (n *node) fail(property string, s wire.Slot, format string, args ...any) {
	if n.fault == nil && n.v.checks(property) {
		n.fault = &Violation{Property: property, Node: n.id(), Slot: s, Detail: fmt.Sprintf(format, args...)}
	}
}

func (n *node) count(what string) {
	if n.coverage != nil {
		n.coverage[what]++
	}
}

func (n *node) logf(format string, args ...any) {
	if n.trace != nil {
		n.trace(format, args...)
	}
}

// collect processes the replica's output.
func (n *node) collect() {
	was := n.r.Status().Promised
	n.open = 0
	out := n.r.Output()
	for i := range out.Records {
		n.record(&out.Records[i])
	}
	for i := range out.Messages {
		n.message(&out.Messages[i])
	}
	for i := range out.Chosen {
		ch := &out.Chosen[i]
		if ch.Slot != n.chosen+1 {
			n.fail("S7", ch.Slot, "slot %d is delivered after slot %d", ch.Slot, n.chosen)
		}
		n.chosen = ch.Slot
		n.logf("  %d: chosen slot %d at %v: %s", n.id(), ch.Slot, ch.Ballot, payload(ch.Value))
		n.count("slots learned")
		ch.Frame.Release()
	}
	for _, rd := range out.Reads {
		n.answer(&rd)
	}
	for i := range out.Events {
		n.event(&out.Events[i])
	}
	if n.c.Reads > 0 {
		n.reached = max(n.reached, n.chosen)
	}
	n.r.Applied(n.chosen)
	n.checkNoHoles()
	if now := n.r.Status().Promised; now < was {
		n.fail("S5", 0, "its promise falls from %v to %v", was, now)
	}
}

// checkNoHoles checks that a leader has proposed in every slot between its chosen prefix and its next slot (L). A hole
// does not violate safety, but it blocks all progress.
func (n *node) checkNoHoles() {
	st := n.r.Status()
	if st.Role != paxos.Leader {
		return
	}
	// in fast mode, other nodes can advance the chosen prefix past the next slot
	next := max(nextSlot(n.r), st.Chosen+1)
	open := next - st.Chosen - 1
	for _, e := range entries(n.v, n.r) {
		if e.slot > st.Chosen && e.slot < next && (e.chosen || n.allSlotsBallot(e.ballot) == st.Ballot) {
			open--
		}
	}
	if open != 0 {
		n.fail("L", st.Chosen+1, "leads at ballot %v with %d slots open that it did not propose in", st.Ballot, open)
	}
}

// record appends a record to the disk, without syncing it.
func (n *node) record(r *wire.Record) {
	if st := n.r.Status(); r.Kind == wire.KindLearn && st.Role == paxos.Leader && n.allSlotsBallot(r.Ballot) > st.Ballot &&
		n.proposedIn(r.Slot, st.Ballot) {
		n.fail("S7", r.Slot, "still leads at ballot %v after a value of ballot %v has replaced its proposal", st.Ballot, r.Ballot)
	}
	id := n.v.record(r)
	n.disk = append(n.disk, id)
	if rec := &n.v.records[id]; r.Kind == wire.KindRecPromise {
		n.logf("  %d: records promise %v", n.id(), r.Ballot)
	} else {
		n.logf("  %d: records %v slot %d at %v: %s", n.id(), r.Kind, r.Slot, r.Ballot, n.v.name(rec.value))
	}
	r.Frame.Release()
}

// proposedIn reports whether the node has recorded a vote in slot s as the leader of ballot b.
func (n *node) proposedIn(s wire.Slot, b wire.Ballot) bool {
	return slices.ContainsFunc(n.disk, func(id recID) bool {
		r := &n.v.records[id]
		return r.Kind == wire.KindAccept && r.Slot == s && n.allSlotsBallot(r.Ballot) == b
	})
}

// message sends an outgoing message, or queues it if it has to wait for the disk. A message that is already queued is
// not queued again.
func (n *node) message(m *paxos.Outgoing) {
	defer m.Frame.Release()
	id, ok := n.v.message(n.i, int(m.To)-1, m.Frame)
	if n.muted || ok && n.lost(n.v.messages[id].m.Kind) {
		return
	}
	if n.trace != nil {
		wait := ""
		if m.Gate != 0 {
			wait = " (waits for the disk)"
		}
		n.logf("  %d: to %d %s%s", n.id(), m.To, describe(m.Frame), wait)
	}
	if !ok {
		return
	}
	raw := decode(m.Frame)
	if raw.Chosen > n.r.Status().Chosen {
		n.claimed = max(n.claimed, raw.Chosen)
	}
	if m.Gate == 0 {
		n.emit(id)
		return
	}
	if !slices.ContainsFunc(n.waiting, func(w waiting) bool { return w.id == id }) {
		n.waiting = append(n.waiting, waiting{id, m.Gate})
	}
}

// lost reports whether all messages of kind k are currently dropped.
func (n *node) lost(k wire.Kind) bool {
	beat := k == wire.KindHeartbeat || k == wire.KindAny && n.quietBeats
	return k == wire.KindFetch && !n.c.Fetches || beat && (n.c.Beats == BeatNever || n.quietBeats)
}

// emit puts a message on the network, after checking that the promise or vote that it announces is durable (S3).
func (n *node) emit(id msgID) {
	m := &n.v.messages[id].m
	switch m.Kind {
	case wire.KindPrepare:
		if slices.Contains(n.spent, m.Ballot) {
			n.fail("S5", 0, "ballot %v is prepared again after a restart", m.Ballot)
		}
		fallthrough
	case wire.KindPromise:
		if n.promise < n.allSlotsBallot(m.Ballot) {
			n.fail("S3", 0, "sends %v at ballot %v, but its disk holds promise %v", m.Kind, m.Ballot, n.promise)
		}
	case wire.KindAccepted:
		if n.promise < n.allSlotsBallot(m.Ballot) {
			n.fail("S3", m.Slot, "sends Accepted at ballot %v, but its disk holds promise %v", m.Ballot, n.promise)
		}
		for s := m.Slot; s < m.Slot+wire.Slot(m.Count); s++ {
			if !n.holds(s, m.Ballot) {
				n.fail("S3", s, "sends Accepted at ballot %v, but its disk does not hold the vote", m.Ballot)
			}
		}
	case wire.KindReject:
		n.count("ballots refused")
	}
	if n.c.Fast {
		n.emitFast(m)
	}
	if n.c.beyond(m) {
		return
	}
	if at, found := slices.BinarySearch(n.sent, id); !found {
		n.sent = slices.Insert(n.sent, at, id)
	}
}

// holds reports whether the disk has a durable value for slot s at ballot b.
func (n *node) holds(s wire.Slot, b wire.Ballot) bool {
	return slices.ContainsFunc(n.disk[:n.synced], func(id recID) bool {
		r := &n.v.records[id]
		return r.Slot == s && r.Ballot == b && (r.Kind == wire.KindAccept || r.Kind == wire.KindLearn)
	})
}

// durable syncs the first k unsynced records and sends the messages that were waiting for them.
func (n *node) durable(k int) {
	for _, id := range n.disk[n.synced : n.synced+k] {
		n.keep(&n.v.records[id])
	}
	n.synced += k
	lsn := wire.LSN(n.synced - n.base)
	n.waiting = slices.DeleteFunc(n.waiting, func(w waiting) bool {
		if w.gate <= lsn {
			n.emit(w.id)
		}
		return w.gate <= lsn
	})
	if n.r != nil {
		n.r.Durable(lsn)
	}
}

// keep tracks the promise and vote in a record that has become durable, and checks that promises never decrease (S5).
func (n *node) keep(r *record) {
	switch r.Kind {
	case wire.KindRecPromise, wire.KindAccept:
		if n.allSlotsBallot(r.Ballot) < n.promise {
			n.fail("S5", r.Slot, "%v at ballot %v is recorded after a promise of ballot %v", r.Kind, r.Ballot,
				n.promise)
		}
		n.promise = max(n.promise, n.allSlotsBallot(r.Ballot))
		n.keepSlot(r)
	}
	if r.Kind == wire.KindAccept {
		v := vote{r.Slot, r.Ballot, r.value}
		if at, found := slices.BinarySearchFunc(n.voted, v, compareVotes); !found {
			n.voted = slices.Insert(n.voted, at, v)
		}
	}
}

func (n *node) event(e *paxos.Event) {
	switch e.Kind {
	case paxos.EventLeading:
		n.count("elections won")
		if e.Reproposed > 0 {
			n.count("elections won with votes found")
		}
		if e.Holes > 0 {
			n.count("holes filled")
		}
		n.logf("  %d: leading at %v, barrier slot %d, %d reproposed, %d holes", n.id(), e.Ballot, e.Slot, e.Reproposed,
			e.Holes)
	case paxos.EventLost:
		n.count("leaderships lost")
		n.logf("  %d: lost leadership at %v: %s", n.id(), e.Ballot, e.Reason)
	case paxos.EventSuspect:
		n.fail("S15", 0, "entered recovery although its disk lost no durable data: %s", e.Reason)
	case paxos.EventPreparing:
		n.electionOn = true
	case paxos.EventCollision:
		n.count("collisions")
	case paxos.EventFinishing:
		n.count("slots promised alone")
	case paxos.EventDisplaced:
		n.count("values displaced")
	}
}

// answer checks that a read observes every slot that any node had delivered when the read started (S10).
func (n *node) answer(rd *paxos.ReadReady) {
	if !rd.OK {
		return
	}
	n.count("reads answered")
	n.logf("  %d: read %d may be answered at slot %d", n.id(), rd.Token, rd.Slot)
	if rd.Slot < n.readFloor {
		n.fail("S10", rd.Slot, "a read that started after slot %d was delivered is answered at slot %d", n.readFloor,
			rd.Slot)
	}
}

// encode returns the canonical encoding of the node, which covers everything that affects its future behavior or the
// checks.
//
// The durable records are encoded as the replica that a restart would recover from them. The unsynced records are
// encoded one by one, because a crash can keep any prefix of them. Gates, like LSNs, are relative to the last durable
// record.
func (n *node) encode(e *encoder, disks map[string][]byte) []byte {
	buf := make([]byte, 0, 512)
	for _, k := range []int{n.campaigns, n.values, n.crashes, n.repeats, n.reads, n.open} {
		buf = append(buf, byte(k))
	}
	if n.led {
		buf = append(buf, 1)
	}
	for _, k := range []wire.Slot{n.claimed, n.reached, n.readFloor} {
		buf = append(buf, byte(k))
	}
	buf = append(buf, n.recoveredForm(e, disks)...)
	buf = appendIDs(buf, n.disk[n.synced:])
	buf = binary.AppendUvarint(buf, uint64(len(n.waiting)))
	for _, w := range n.waiting {
		buf = binary.AppendUvarint(buf, uint64(w.id))
		buf = binary.AppendUvarint(buf, uint64(w.gate)-uint64(n.synced-n.base))
	}
	buf = appendIDs(appendIDs(buf, n.sent), n.got)
	buf = binary.AppendUvarint(buf, uint64(len(n.voted)))
	for _, v := range n.voted {
		buf = append(buf, byte(v.slot), byte(v.value))
		buf = binary.AppendUvarint(buf, uint64(v.ballot))
	}
	buf = binary.AppendUvarint(buf, uint64(n.promise))
	for _, b := range n.slots {
		buf = binary.AppendUvarint(buf, uint64(b))
	}
	for _, b := range n.spent {
		buf = binary.AppendUvarint(buf, uint64(b))
	}
	if n.c.Probes && leaderTimedOut(n.r) {
		buf = append(buf, 1)
	}
	return e.replica(buf, n.r)
}

// recoveredForm returns the canonical encoding of a replica that is recovered from the node's durable records. It
// caches results in disks.
func (n *node) recoveredForm(e *encoder, disks map[string][]byte) []byte {
	key := make([]byte, 0, 2*n.synced)
	for _, id := range n.disk[:n.synced] {
		key = binary.LittleEndian.AppendUint16(key, uint16(id))
	}
	if form, ok := disks[string(key)]; ok {
		return form
	}
	r := paxos.New(config(n.c, n.i, 0), recovered(n.v, n.disk[:n.synced]))
	for _, ch := range r.Output().Chosen {
		ch.Frame.Release()
	}
	r.Applied(r.Status().Chosen)
	form := e.replica(nil, r)
	r.Close()
	disks[string(key)] = form
	return form
}

func (n *node) close() {
	if n.r != nil {
		n.r.Close()
		n.r = nil
	}
}

func appendIDs[T msgID | recID](buf []byte, ids []T) []byte {
	buf = binary.AppendUvarint(buf, uint64(len(ids)))
	for _, id := range ids {
		buf = binary.AppendUvarint(buf, uint64(id))
	}
	return buf
}
