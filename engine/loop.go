package engine

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// eventKind is the kind of an event in a loop's mailbox.
type eventKind uint8

const (
	eventNudge     eventKind = iota // look at the group's atomics: durable, applied, installed
	eventFrame                      // a peer's frame; one reference
	eventPropose                    // a client's block in frame; one reference
	eventQuery                      // a linearizable query
	eventGathered                   // single commands wait in the group's gatherer
	eventFeed                       // a subscriber wants slots
	eventGone                       // peer's process may have ended
	eventBack                       // peer is heard of again
	eventChange                     // somebody asks for a change of the membership
	eventTransfer                   // the leader is to hand over to peer
	eventDoubt                      // the replica may have forgotten votes, and why
	eventChartered                  // what was said of the founding has an outcome
	eventTrim                       // a snapshot is durable: forget slots up to slot
	eventRead                       // the syncer has read evicted slots
)

// event is one entry of a loop's mailbox.
type event struct {
	kind   eventKind
	frame  *wire.Buffer
	block  wire.Block // a view into frame
	done   Completion
	query  *query
	feed   *feed
	read   *commit.Read
	change *changeRequest
	told   func(error) // of a transfer; called once
	peer   wire.NodeID
	slot   wire.Slot
	at     int64 // nanotime of arrival
	why    string
	until  int64 // nanotime from which on nobody waits for the block any more; 0: for ever
}

// loop is the goroutine that owns a group's replica and batcher. It waits for nothing but its mailbox: what takes time goes to
// the syncer, the applier or the transport. One turn handles everything that has arrived. So the busier the group, the more
// one turn, one write and one fdatasync carry.
type loop struct {
	g       *Group
	node    *Node
	core    *paxos.Replica
	batcher *batching.Batcher[Completion]
	room    batching.Window // slots in flight, as the round trip and the disk have it
	events  []event
	msg     wire.Message
	now     int64 // nanotime at the start of the turn

	// Invariant: flights holds the batches that were proposed under this leadership and are not learned yet, in slot order.
	flights flightQueue
	leading bool // proposals are taken here

	voted []voteTime // when this replica last voted in a slot, by slot modulo the length, which is more than are in flight

	filling   wire.Slot // a new leader finishes the slots below; 0: they are finished
	fillSince int64     // when it won

	ballot wire.Ballot // of the leadership, when there is one

	// held is a batch that the core had no room for. It goes before all others.
	held       *wire.Buffer
	heldFlight *flight

	// missed: frames of peers were dropped because the group was overloaded, and the core does not know yet. They were proposals of
	// missedBallot up to missedSlot, or only chosen values.
	missed       bool
	missedBallot wire.Ballot
	missedSlot   wire.Slot

	doubts uint64 // how many of Group.doubts the core has been told
	sure   uint64 // doubts at the start of the turn: messages of this turn may be older than later ones

	reloads reloads

	chartering bool // a block about the founding is under way

	feeds     []*feed        // of subscribers, waiting
	changing  *changeRequest // under way; nil: none
	gathering bool           // something may wait in the gatherer
	gathered  []*gathered    // taken from the gatherer, and not queued yet

	full      string // why nothing can be proposed; empty: it can, or probably soon
	fullSince uint64 // tick; 0: there is room in the logs

	late   func(Completion)      // refuses a block that has expired
	asked  []*query              // queries of this turn
	reads  map[uint64]*readBatch // under way, by token; bounded by Limits.ClientBytes
	token  uint64
	ticks  uint64
	tickAt int64 // nanotime of the last tick

	resting  bool  // nothing is waited for: there are no ticks until something arrives (loop_rest.go)
	restedTo int64 // nanotime up to which the core knows of the rest

	durable   wire.LSN  // last told to the core
	applied   wire.Slot // last told to the core
	installed wire.Slot // last told to the core
	trimmed   wire.Slot // of the WAL, as last asked for
}

func newLoop(g *Group, core *paxos.Replica) *loop {
	l := &loop{
		g: g, node: g.node, core: core, batcher: batching.New[Completion](g.node.c.batching()), room: batching.NewWindow(g.node.c.Window),
		flights: newFlightQueue(g.node.c.Window), reads: make(map[uint64]*readBatch), voted: make([]voteTime, 2*g.node.c.Window),
	}
	l.late = func(c Completion) {
		g.count.expired.Inc()
		g.refuse(c, wire.StatusExpired)
	}
	return l
}

// run is the goroutine. It ends when the node stops.
func (l *loop) run() {
	ticker := time.NewTicker(l.node.c.Tick)
	defer ticker.Stop()
	if l.node.watcher.rests { // it gives the ticks
		ticker.Stop()
		l.node.watcher.wake(l.g.id, true)
	}
	delay := time.NewTimer(time.Hour)
	delay.Stop()
	defer delay.Stop()
	l.turn(false) // hands out what was recovered
	for {
		tick := false
		select {
		case <-l.node.stopping:
			l.shutdown()
			return
		case <-l.g.mailbox.Wait():
			l.awaitBurst()
		case <-ticker.C:
			// The channel holds one tick at most. So a pause of any length (SIGSTOP, a slow turn) ends with one tick, and
			// not with a burst that starts an election before the mailbox is read.
			tick = true
		case <-delay.C:
		}
		l.turn(tick)
		if at, ok := l.deadline(); ok {
			delay.Reset(time.Duration(max(at-l.node.nanotime(), 0)))
		}
	}
}

// deadline returns when a turn is due although nothing arrives: then a block has waited long enough for others to join its batch.
func (l *loop) deadline() (nanos int64, ok bool) {
	if !l.leading || l.held != nil || l.flights.len() >= l.window() || l.core.Yielding() || l.g.overloaded() {
		return 0, false
	}
	return l.batcher.Deadline()
}

// burstLooks bounds how often awaitBurst looks.
const burstLooks = 64

// awaitBurst lets a burst of proposals arrive before a leader cuts a batch. It waits as long as each look finds something new.
// A slot costs far more than that: without the wait, the first commands of a burst take a slot of their own.
func (l *loop) awaitBurst() {
	if !l.leading {
		return
	}
	for n, i := l.g.waiting(), 0; i < burstLooks; i++ {
		runtime.Gosched()
		now := l.g.waiting()
		if now == n {
			return
		}
		n = now
	}
}

// turn handles everything that has arrived, and hands out what the core makes of it.
func (l *loop) turn(tick bool) {
	l.events = l.g.mailbox.Swap(l.events)
	l.now, l.sure = l.node.nanotime(), l.doubts
	if l.resting {
		l.countRest()
	}
	if l.node.c.Lease > 0 {
		l.core.Clock(l.node.leaseTime()) // after the swap: what was taken arrived before
	}
	if l.g.closed.Load() { // in every turn, because a follower that rests has no ticks
		l.core.Compare()
	}
	for i := range l.events {
		l.handle(&l.events[i])
	}
	// The watcher's tick is read after its nudge was taken, or it would wait for the next one.
	tick = (l.g.tickDue.Swap(false) || tick) && !l.resting
	l.notices()
	if tick {
		l.noteLate()
		l.core.Tick()
	}
	l.pump()
	l.askReads()
	out := l.core.Output()
	room := len(out.Chosen)+len(out.Moved) > 0
	l.publishLease()
	l.dispatch(out)
	if room && l.waits() && !plant.Is(plant.RoomUnnoticed) {
		// This turn has made room in the window, and perhaps no other event starts the next one. The waiting blocks don't go at once:
		// clients that are answered propose more, which can share the batch (awaitBurst).
		l.g.nudge()
	}
	if tick {
		l.reloads.tick()
	}
	l.feedAll()
	l.evict()
	if tick {
		l.tock()
	}
	l.rest(tick)
}

// tock ends a turn that had a tick. It does what is due now and then.
func (l *loop) tock() {
	st := l.core.Status()
	l.g.publish(st)
	l.g.windowNow.Store(int64(l.window()))
	l.ticks++
	l.charter()
	l.checkRoom()
	if l.ticks%roundTripTicks == 0 {
		l.askRoundTrip(st.Leader)
	}
	if l.ticks%snapshotRetryTicks == 0 {
		l.g.retrySnapshot(st.LogBytes, st.Applied)
	}
}

// handle handles one event.
func (l *loop) handle(e *event) {
	switch e.kind {
	case eventNudge:
		l.g.nudged.Store(false) // before notices reads the atomics: a later change nudges again
	case eventFrame:
		l.step(e.frame)
	case eventPropose:
		l.g.clientBytes.Sub(clientCost(e.frame))
		l.add(e)
	case eventQuery:
		if !l.leading {
			e.query.fail(l.g, wire.StatusNotLeader)
			return
		}
		if e.query.expired(l.now) {
			l.g.count.expired.Inc()
			e.query.fail(l.g, wire.StatusExpired)
			return
		}
		if !plant.Is(plant.ReadJoinsEarlier) {
			e.query.seal()
		}
		l.asked = append(l.asked, e.query)
	case eventGathered:
		l.gathering = true
	case eventFeed:
		l.feeds = append(l.feeds, e.feed)
	case eventGone:
		l.core.PeerGone(e.peer)
	case eventBack:
		l.core.PeerBack(e.peer)
	case eventChange:
		l.change(e.change)
	case eventTransfer:
		l.transfer(e.peer, e.told)
	case eventDoubt:
		l.doubts++
		l.core.Doubt(e.why)
	case eventChartered:
		l.chartering = false
	case eventTrim:
		l.trim(e.slot)
	case eventRead:
		l.reloaded(e.read)
	default:
		panic(fmt.Sprintf("BUG: engine: event of kind %d", e.kind))
	}
}

// step gives a peer's frame to the core.
func (l *loop) step(f *wire.Buffer) {
	defer f.Release()
	if err := wire.DecodeMessage(f, &l.msg); err != nil {
		l.g.count.peerInvalid.Inc()
		return
	}
	if l.adds() && l.g.overloaded() && !l.next() {
		l.g.count.peerDropped.Inc()
		l.miss()
		return
	}
	if s := l.core.Lacks(&l.msg); s != 0 {
		l.park(f, s)
		return
	}
	l.g.count.peerFrames.Inc()
	l.core.Step(&l.msg)
	l.msg = wire.Message{}
}

// adds reports whether the message would add to what waits for the disk or the state machine. While they are behind, such messages are
// dropped. The value of the next slot is not: the others are useless without it, and of a burst that is sent again and again only
// some get through.
func (l *loop) adds() bool {
	switch l.msg.Kind {
	case wire.KindAccept, wire.KindLearn, wire.KindPrepare, wire.KindHealRequest:
		return true
	}
	return false
}

// miss notes that the message was dropped.
func (l *loop) miss() {
	switch m := &l.msg; {
	case m.Kind != wire.KindAccept && m.Kind != wire.KindLearn:
		return // its sender repeats it
	case m.Kind == wire.KindAccept && m.Ballot > l.missedBallot:
		l.missedBallot, l.missedSlot = m.Ballot, m.Slot
	case m.Kind == wire.KindAccept && m.Ballot == l.missedBallot:
		l.missedSlot = max(l.missedSlot, m.Slot)
	}
	l.missed = true
}

// next reports whether the message brings the next slot's value.
func (l *loop) next() bool {
	return (l.msg.Kind == wire.KindAccept || l.msg.Kind == wire.KindLearn) && l.msg.Slot == l.core.Status().Chosen+1
}

// notices tells the core what the syncer and the applier have published. The order of the loads matters. The applier publishes
// installed before the applied slot that follows from it, and the core must hear of them in that order.
func (l *loop) notices() {
	if lsn := wire.LSN(l.g.durable.Load()); lsn > l.durable {
		l.durable = lsn
		l.core.Durable(lsn)
	}
	applied := wire.Slot(l.g.applied.Load())
	if s := wire.Slot(l.g.installed.Load()); s > l.installed {
		r := l.g.restored.Load() // of s, or newer
		s = r.slot
		l.installed = s
		l.core.Installed(s, r.members)
		l.g.skips.trim(s)
		l.trimLog(s)
	}
	if applied > l.applied {
		l.applied = applied
		l.core.Applied(applied)
	}
	if l.missed && !l.g.overloaded() {
		l.core.Missed(l.missedBallot, l.missedSlot)
		l.missed, l.missedBallot, l.missedSlot = false, 0, 0
	}
}

// trim forgets slots that a durable snapshot of this replica holds.
func (l *loop) trim(s wire.Slot) {
	l.notices() // the snapshot is of an applied slot: the core must know that it is
	l.core.Trim(s)
	l.g.skips.trim(s)
	l.trimLog(s)
}

// trimLog has the syncer trim the log, after the work that is queued.
func (l *loop) trimLog(s wire.Slot) {
	if s <= l.trimmed {
		return
	}
	l.trimmed = s
	w := l.g.newWork()
	w.Trim = s
	l.node.syncer.Put(w)
}

// shutdown ends the loop. It tells everybody who waits, and releases every buffer.
func (l *loop) shutdown() {
	for _, e := range l.g.mailbox.Close() {
		switch e.kind {
		case eventFrame:
			e.frame.Release()
		case eventPropose:
			e.frame.Release()
			l.g.refuse(e.done, wire.StatusClosed)
		case eventQuery:
			e.query.fail(l.g, wire.StatusClosed)
		case eventFeed:
			l.feeds = append(l.feeds, e.feed)
		case eventTransfer:
			e.told(ErrClosed)
		case eventChange:
			e.change.done(ErrClosed)
		case eventRead:
			e.read.Release()
		}
	}
	for _, p := range l.reloads.parked {
		p.frame.Release()
	}
	l.changed(fmt.Errorf("%w: the node is closing", ErrUnknown))
	l.failFeeds()
	l.g.gatherer.close()
	for l.gathering = true; l.gathering; {
		l.gather(unlimited)
	}
	l.lost(wire.StatusUnknown, wire.StatusClosed)
	for _, q := range l.asked {
		q.fail(l.g, wire.StatusClosed)
	}
	for _, token := range slices.Sorted(maps.Keys(l.reads)) { // in the order of asking, so that a simulated run repeats
		l.reads[token].fail(l.g, wire.StatusClosed)
	}
	l.g.lease.publish(paxos.Lease{})
	l.core.Resign("its node stops")
	out := l.core.Output()
	for _, m := range out.Messages {
		if m.Gate == 0 { // what waits for the disk is not sent any more
			l.node.net.Send(m.To, m.Frame.Retain())
		}
	}
	discard(out)
	l.g.publish(l.core.Status())
	l.core.Close()
	l.g.applier.close()
}

// discard releases an output that is not acted upon.
func discard(out *paxos.Output) {
	for _, r := range out.Records {
		r.Frame.Release()
	}
	for _, m := range out.Messages {
		m.Frame.Release()
	}
	for _, c := range out.Chosen {
		c.Frame.Release()
	}
}
