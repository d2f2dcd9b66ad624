package replica

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// inbox holds the events on their way into the loop.
type inbox struct {
	mailbox *batching.Mailbox[event] // safe for concurrent use

	events  []event      // of the current iteration
	handled int          // number of events started so far; an iteration stops short of len(events) only on ErrDiverged
	msg     wire.Message // the peer's message that is being handled
	missed  missed
}

// close refuses further events, and returns those that have not been handled.
func (in *inbox) close() []event { return slices.Concat(in.events[in.handled:], in.mailbox.Close()) }

// arrive takes the queued events and handles them.
func (l *Loop) arrive(tick bool) {
	tick = tick && !l.quiescence.idle
	l.begin()
	l.informCore(tick)
	in := &l.inbox
	for in.handled = 0; in.handled < len(in.events); {
		in.handled++
		l.handle(&in.events[in.handled-1])
	}
	l.notices()
	if tick { // tick after the events, so that a process that was paused reads its messages before it times out
		l.tick(1)
	}
}

// begin takes the events from the mailbox, and then reads the clocks, so that the time is later than their arrival.
func (l *Loop) begin() {
	l.out.begin(l.lossReports)
	l.lossReportsAtStart = l.lossReports
	wokenAt := l.shared.wokenAt.Swap(0)
	l.takeEvents()
	l.now = l.host.Now()
	if l.leading() {
		l.proposer.pacer.readGate()
	}
	if wokenAt != 0 {
		l.window.meter.Woken(l.now - wokenAt)
		l.shared.spacing.Store(l.window.meter.Spacing())
	}
	if l.c.Lease > 0 {
		l.core.Clock(l.host.LeaseTime())
	}
}

// informCore tells the core what has changed around it, before it sees any event. If tick is set, one tick is left for
// after the events.
func (l *Loop) informCore(tick bool) {
	l.core.SetNewlyInvited(l.cluster.NewlyInvited())
	if l.quiescence.idle {
		l.core.Rested(l.quiescence.skipTicks(l.now, l.c.Tick), l.monitor.Up())
	} else {
		l.makeUpTicks(tick)
	}
	l.noteLinks()
	l.core.ExtendLog(l.snapshots.ExtraLog())
	l.limitCore()
}

func (l *Loop) handle(e *event) {
	switch e.kind {
	case eventNudge:
		l.shared.nudged.Store(false) // clear the flag before l.notices runs, so that any later change wakes the loop again
	case eventFrame:
		l.memory.inbox.Release(e.cost)
		l.step(e.frame)
	case eventPropose:
		l.requests.Release(request.FrameCost(e.frame))
		l.admit(batching.Item[api.Completion]{Frame: e.frame, Block: e.block, Waiter: e.done, Expires: e.until}, e.at)
	case eventQuery:
		l.admitQuery(e.query)
	case eventGathered:
		l.singles.waiting = true
	case eventFeed:
		l.subscribers.add(e.feed)
	case eventGone:
		l.core.PeerGone(e.peer)
	case eventBack:
		l.core.PeerBack(e.peer)
	case eventChange:
		l.change(e.change)
	case eventReached:
		l.reached(e.change, e.why)
	case eventTransfer:
		l.transfer(e.peer, e.onTransfer)
	case eventHandOver:
		l.controls.HandOver(e.peer, e.why)
	case eventRetire:
		l.retire(e.onTransfer)
	case eventVotesLost:
		l.lossReports++
		l.core.Doubt(e.why)
	case eventDismissed:
		l.core.Dismiss()
	case eventNeverMember:
		l.controls.NeverMember()
	case eventIntroduce:
		l.core.Introduce(*e.members)
	case eventUUIDProposed:
		l.proposingUUID = false
	case eventSaving:
		l.core.Saving(e.slot)
	case eventCovered:
		l.notices() // the core must first know that the slot is applied
		l.core.Covered(e.slot)
	case eventTrim:
		l.trim(e.slot)
	case eventRead:
		l.reloaded(e.read)
	case eventReplay:
		l.replayed(e.read)
	default:
		panic(fmt.Sprintf("BUG: engine: event of kind %d", e.kind))
	}
}

// step decodes a peer's frame and passes it to the core.
func (l *Loop) step(f *wire.Buffer) {
	defer f.Release()
	m := &l.inbox.msg
	if err := wire.DecodeMessage(f, m); err != nil {
		l.Count.PeerInvalid.Inc()
		return
	}
	if addsBacklog(m.Kind) && l.overloaded() && !l.usesReserve(m) {
		l.Count.PeerDropped.Inc()
		l.inbox.missed.add(m)
		return
	}
	if m.Kind == wire.KindPrepare && l.declinesVote(m) {
		return
	}
	if m.Kind == wire.KindAccept && l.declinesJump(m) {
		return
	}
	if m.Kind == wire.KindFetch && slices.Contains(l.Members().Senders, m.From) {
		l.snapshots.Fetching(m.From, m.Chosen)
	}
	if l.asksForWholeLog(m) && l.serveEmpty(m) {
		return
	}
	if s := l.core.Lacks(m); s != 0 {
		l.park(m, f, s)
		return
	}
	l.Count.PeerFrames.Inc()
	before := l.core.LogBytes()
	l.core.Step(m)
	l.checkBallot(m)
	l.memory.taken += max(l.core.LogBytes()-before, 0)
	if m.Kind == wire.KindLearn && l.c.Mode == paxos.ModeMulti {
		l.noteLearned(f.Len())
	}
	*m = wire.Message{}
}

// asksForWholeLog reports whether m is from an empty peer that would execute the log from its first slot.
func (l *Loop) asksForWholeLog(m *wire.Message) bool {
	return (m.Kind == wire.KindFetch || m.Kind == wire.KindHealRequest) && m.Slot == 1 && m.Chosen == 0 &&
		slices.Contains(l.Members().Senders, m.From) && !slices.Contains(l.c.Auxiliary, m.From)
}

// serveEmpty handles a request for the whole log, or returns false if the core should answer it.
func (l *Loop) serveEmpty(m *wire.Message) bool {
	divergence := l.applier.Hashes.Divergence()
	if divergence.Waits() { // this replica may be about to be outvoted
		return true
	}
	leaderFirst := divergence != nil || l.applier.Typed.HasSchema()
	if leaderFirst && l.snapshots.LeavesEmptyToLeader(m.From, m.Kind) {
		return true
	}
	if divergence != nil && l.c.Mode == paxos.ModeMulti { // the repair copies the leader's state, which a replay may not reproduce
		l.snapshots.SupplyFrom(min(divergence.Since, l.applier.Applied()))
	}
	return l.snapshots.ServeEmpty(m.From)
}

// addsBacklog reports whether a message would add work for the disk or the state machine. An overloaded group drops such
// messages, unless they may use the reserve (see Loop.usesReserve).
func addsBacklog(kind wire.Kind) bool {
	switch kind {
	case wire.KindAccept, wire.KindLearn, wire.KindPrepare, wire.KindHealRequest:
		return true
	}
	return false
}

// missed describes the Accept and Learn messages that an overloaded replica has dropped, until it tells the core.
type missed struct {
	any    bool
	ballot wire.Ballot // the highest among the Accept messages, or 0 if there were none
	slot   wire.Slot   // the highest at that ballot
}

// add records that m was dropped.
func (d *missed) add(m *wire.Message) {
	switch {
	case m.Kind != wire.KindAccept && m.Kind != wire.KindLearn:
		return // the sender retransmits these kinds by itself
	case m.Kind == wire.KindAccept && m.Ballot > d.ballot:
		d.ballot = m.Ballot
		d.slot = m.Slot
	case m.Kind == wire.KindAccept && m.Ballot == d.ballot:
		d.slot = max(d.slot, m.Slot)
	}
	d.any = true
}
