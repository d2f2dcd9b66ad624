// Package replica runs the replication loop of one group. A Loop feeds the Paxos core with frames from peers, batches of
// commands and ticks, and carries out the core's output:
//
//	peers, clients -> mailbox -> core -> messages to the network, records to the syncer, chosen slots to the applier
//
// The Loop has no goroutine of its own. A scheduler or the simulator calls it, one iteration at a time.
package replica

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/internal/base/huge"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Loop owns a group's Paxos core and batcher. It never blocks, and hands all slow work to the syncer, the applier or
// the transport. Each iteration handles every queued event, so under load more work shares one iteration, one write and
// one fdatasync.
//
// The methods in events.go and shared.go, Claim and RunClaimed are safe for concurrent use. All others belong to the
// goroutine that runs the loop.
type Loop struct {
	Count Counters

	c         Config
	host      Host
	cluster   Cluster
	monitor   Monitor // nil if the group never quiesces
	log       *slog.Logger
	requests  *request.Tracker
	applier   *apply.Applier
	snapshots *snapshotter.Keeper

	mailbox  *batching.Mailbox[event]
	gatherer request.Gatherer
	shared   shared
	lease    Lease
	memory   memory

	core     *paxos.Replica
	controls coreControls
	batcher  *batching.Batcher[api.Completion]
	pacer    pacer
	waiting  waiting
	events   []event
	handled  int // number of events started so far; an iteration stops short of len(events) only on ErrDiverged
	msg      wire.Message
	now      int64 // nanotime at the start of the current iteration

	// Invariant: inflights holds, in slot order, the batches proposed during the current leadership that are not yet
	// known to be chosen.
	inflights inflightQueue
	leading   bool // this node accepts proposals
	retired   bool // it has resigned because it is about to close
	starved   bool // the node had no memory for proposals in the last iteration

	awaitsStamp bool // mayStamp has held a batch back in the last iteration
	busy        bool // this group is counted in Load.groups
	mayPace     bool // at the last tick, all peers tolerated rare heartbeats

	arrived int // commands and queries in the current iteration
	lone    int // requests in a row that had the group to themselves, up to loneStreak

	voted []voteTime // when this replica voted in each recent slot, indexed by slot modulo the length

	filling   wire.Slot // after an election, the slots below this one must be chosen again; 0 once they are
	fillSince int64     // nanotime at which this node won the election

	ballot wire.Ballot // this node's ballot while it leads

	// held is a batch that the core rejected as busy, or that is fenced. It is proposed again before any other batch.
	held         *wire.Buffer
	heldInflight *request.Inflight

	// missed is set if this replica was overloaded and dropped Accept or Learn messages, and has not yet told the Paxos
	// core. missedBallot is the highest ballot among the dropped Accept messages, and missedSlot is the highest slot at
	// that ballot. Both are zero if only Learn messages were dropped.
	missed       bool
	missedBallot wire.Ballot
	missedSlot   wire.Slot

	prepareSeen bool // a Prepare has arrived since the start; see declinesVote

	lossReports uint64 // number of eventVotesLost events handled so far; catches up with shared.lossReports
	// lossReportsAtStart is the value of lossReports when this iteration began. If votes are reported lost after that,
	// the syncer drops the messages that this iteration gave it.
	lossReportsAtStart uint64

	roster      roster
	publishedAt int64 // when the status of the quiescent group was last published
	reloads     reloads
	replay      replayer
	watch       applierWatch

	diverged      bool // the core has found a divergence, so none of its later output may be used
	proposingUUID bool // a cluster UUID proposal is in flight

	feeds     []*request.Feed     // waiting subscriber requests
	changing  *changeRequest      // the membership change in progress, or nil
	gathering bool                // Group.Go commands may be waiting in l.gatherer or l.gathered
	gathered  []*request.Gathered // blocks of Group.Go commands that have not yet been given to the batcher

	gatheredCost int64 // what the request.Tracker still charges for gathered

	full      string // why clients are rejected with ErrLogFull, or empty
	fullSince uint64 // tick at which the log became full, or 0 if it is not full

	late  func(api.Completion)          // rejects an expired block
	asked []*request.Query              // queries received in the current iteration
	reads map[uint64]*request.ReadBatch // pending read index requests by token; bounded by Limits.ClientBytes
	token uint64

	clock ticker
	out   outbox

	quiescent    bool  // the group is idle and gets no ticks until an event arrives (quiesce.go)
	skippedUntil int64 // while the group is idle: the core knows of the ticks skipped up to this nanotime

	chosen    wire.Slot // last slot given to the applier
	recorded  wire.LSN  // last record given to the syncer
	durable   wire.LSN  // last value reported to the core
	applied   wire.Slot // last value reported to the core
	installed wire.Slot // last value reported to the core
	trimmed   wire.Slot // last trim point sent to the syncer

	backupSlot  wire.Slot // last slot restored from a backup; the slots up to it do not count as votes of this node
	votedBefore bool      // the node's identity already records that it has voted
}

// New returns a loop that queues events until Start is called.
func New(c Config, h Host, cluster Cluster, m Monitor) *Loop {
	l := &huge.Make[Loop](1)[0] // with many groups, TLB misses are a noticeable part of the CPU time
	*l = Loop{
		c: c, host: h, cluster: cluster, monitor: m, log: c.Log,
		requests: c.Requests, applier: c.Applier, snapshots: c.Snapshots,
		mailbox: batching.NewMailbox[event](c.PeerItems, c.PeerBytes), lease: Lease{clock: h},
		batcher:   batching.New[api.Completion](c.Batching),
		inflights: newInflightQueue(c.Window), reads: make(map[uint64]*request.ReadBatch),
		voted: make([]voteTime, 2*c.Window), token: c.FirstToken,
	}
	l.memory.open(&c.Budget)
	l.mailbox.Notify(func() {}) // see Loop.wake
	l.late = func(c api.Completion) {
		l.requests.Count.Expired.Inc()
		l.requests.Refuse(c, wire.StatusExpired)
	}
	return l
}

// Start gives the loop its Paxos core. The slots up to backupSlot came from a backup, and are not votes of this node.
// The first iteration carries out the work that the core produced while loading the log.
func (l *Loop) Start(core *paxos.Replica, backupSlot wire.Slot) {
	l.core = core
	l.controls = hidden.In(core)
	l.backupSlot = backupSlot
	l.pacer = pacer{c: &l.c, batcher: l.batcher, inflights: &l.inflights, fixedWindow: &l.shared.window,
		congested: core.Congested}
	l.clock.start(l.host.Now(), l.c.Tick)
	l.publish(core.Status())
	l.snapshots.Started(core.Status().Trimmed)
	l.applier.Skips.Trim(core.Status().Trimmed)
	l.publishMembers(core.Memberships())
}

// Deadline returns the time at which the loop must run even if no event arrives, or math.MaxInt64 if there is none.
func (l *Loop) Deadline() int64 {
	if at, ok := l.BatchDeadline(); ok && !l.awaitsStamp {
		return min(at, l.NextTick())
	}
	return l.NextTick()
}

// BatchDeadline returns the time at which the next batch stops waiting, unless only an event can end its wait.
func (l *Loop) BatchDeadline() (nanos int64, ok bool) {
	if !l.leading {
		return 0, false
	}
	return l.pacer.deadline(l.now, l.gathering)
}

// Iterate runs one loop iteration: it handles all queued events and dispatches the core's output. The caller must then
// call Flush. If tick is set, the iteration includes a tick, unless the group is quiescent.
func (l *Loop) Iterate(tick bool) {
	l.out.begin(l.lossReports)
	wokenAt := l.shared.wokenAt.Swap(0)
	l.takeEvents()
	l.now, l.lossReportsAtStart = l.host.Now(), l.lossReports
	l.pacer.gate = l.c.Gate.State()
	if wokenAt != 0 {
		l.pacer.meter.Woken(l.now - wokenAt)
		l.shared.spacing.Store(l.pacer.meter.Spacing())
	}
	if l.c.Lease > 0 {
		// read the clock after taking the events, so the time is later than their arrival
		l.core.Clock(l.host.LeaseTime())
	}
	if l.applier.UUIDConfirmed() { // do this in every iteration, not on ticks, because an idle follower gets no ticks
		l.core.Compare()
	}
	l.core.SetLevel(l.cluster.Level())
	l.core.SetMayRollBack(l.cluster.MayRollBack())
	l.core.SetNewlyInvited(l.cluster.NewlyInvited())
	ticks := l.clock.ticks
	if tick = tick && !l.quiescent; l.quiescent {
		l.reportSkippedTicks()
	} else {
		l.makeUpTicks(tick)
	}
	l.noteLinks()
	l.core.ExtendLog(l.snapshots.ExtraLog())
	l.limitCore()
	for l.handled = 0; l.handled < len(l.events); {
		l.handled++
		l.handle(&l.events[l.handled-1])
	}
	l.notices()
	if tick { // tick after the events, so that a process that was paused reads its messages before it times out
		l.tick(1)
	}
	l.pump()
	l.noteWaits()
	l.askReads()
	l.countRequests()
	out := l.core.Output()
	voted := len(out.Records) > 0 && !l.leading
	freed := len(out.Chosen)+len(out.Moved)+len(out.Events) > 0 // a change of leadership empties the window too
	l.publishLease()
	l.noteMembers()
	l.dispatch(out)
	l.memory.taken = 0
	if freed && l.waits() && !plant.Is(plant.RoomUnnoticed) {
		// Some in-flight slots have finished, so more batches may be proposed. Schedule another iteration for that
		// instead of proposing now. The clients that are being answered will soon send more commands, which makes the
		// next batch larger (see awaitBurst).
		l.Nudge()
	}
	l.replayMore()
	l.feedAll()
	l.evict()
	ticked := l.clock.ticks != ticks
	if ticked {
		l.afterTicks(ticks)
	}
	l.chargeMemory()
	l.updateLoad()
	l.awaitDurable()
	l.updateQuiescence(ticked, voted)
	l.awaitApplied()
	l.planTick()
	l.postponeEvents()
	l.Count.BusyNanos.Add(uint64(l.host.Now() - l.now))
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
		l.add(e)
	case eventQuery:
		if !l.leading && !e.query.Anywhere {
			e.query.Fail(l.requests, l.notLeading())
			return
		}
		if e.query.Expired(l.now) {
			l.requests.Count.Expired.Inc()
			e.query.Fail(l.requests, wire.StatusExpired)
			return
		}
		if !plant.Is(plant.ReadJoinsEarlier) {
			e.query.Seal()
		}
		e.query.Since = l.now
		l.asked = append(l.asked, e.query)
		l.arrived += max(e.query.Count, 1)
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
	if err := wire.DecodeMessage(f, &l.msg); err != nil {
		l.Count.PeerInvalid.Inc()
		return
	}
	if l.addsBacklog() && l.overloaded() && !l.usesReserve() {
		l.Count.PeerDropped.Inc()
		l.miss()
		return
	}
	if l.msg.Kind == wire.KindPrepare && l.declinesVote(&l.msg) {
		return
	}
	if m := &l.msg; m.Kind == wire.KindFetch && slices.Contains(l.Members().Senders, m.From) {
		l.snapshots.Fetching(m.From, m.Chosen)
	}
	if l.asksForWholeLog(&l.msg) && l.serveEmpty(&l.msg) {
		return
	}
	if s := l.core.Lacks(&l.msg); s != 0 {
		l.park(f, s)
		return
	}
	l.Count.PeerFrames.Inc()
	before := l.core.LogBytes()
	l.core.Step(&l.msg)
	l.memory.taken += max(l.core.LogBytes()-before, 0)
	if l.msg.Kind == wire.KindLearn && l.c.Mode == paxos.ModeMulti {
		l.noteLearned(f.Len())
	}
	l.msg = wire.Message{}
}

// asksForWholeLog reports whether m is from an empty peer that would execute the log from its first slot.
func (l *Loop) asksForWholeLog(m *wire.Message) bool {
	return (m.Kind == wire.KindFetch || m.Kind == wire.KindHealRequest) && m.Slot == 1 && m.Chosen == 0 &&
		slices.Contains(l.Members().Senders, m.From) && !slices.Contains(l.c.Auxiliary, m.From)
}

// serveEmpty handles a request for the whole log, or returns false if the core should answer it.
func (l *Loop) serveEmpty(m *wire.Message) bool {
	if l.applier.Typed.HasSchema() && l.snapshots.LeavesEmptyToLeader(m.From, m.Kind) {
		return true
	}
	return l.snapshots.ServeEmpty(m.From)
}

// addsBacklog reports whether l.msg would add work for the disk or the state machine. An overloaded group drops such
// messages, unless they may use the reserve (see Loop.usesReserve).
func (l *Loop) addsBacklog() bool {
	switch l.msg.Kind {
	case wire.KindAccept, wire.KindLearn, wire.KindPrepare, wire.KindHealRequest:
		return true
	}
	return false
}

// miss records that l.msg was dropped because of overload.
func (l *Loop) miss() {
	switch m := &l.msg; {
	case m.Kind != wire.KindAccept && m.Kind != wire.KindLearn:
		return // the sender retransmits these kinds by itself
	case m.Kind == wire.KindAccept && m.Ballot > l.missedBallot:
		l.missedBallot, l.missedSlot = m.Ballot, m.Slot
	case m.Kind == wire.KindAccept && m.Ballot == l.missedBallot:
		l.missedSlot = max(l.missedSlot, m.Slot)
	}
	l.missed = true
}

// notices tells the Paxos core which records the syncer has made durable and which slots the applier has applied.
func (l *Loop) notices() {
	l.noteDurable()
	l.noteApplied()
	if l.missed && !l.overloaded() {
		l.core.Missed(l.missedBallot, l.missedSlot)
		l.missed, l.missedBallot, l.missedSlot = false, 0, 0
	}
}

func (l *Loop) noteDurable() {
	if lsn := wire.LSN(l.shared.durable.Load()); lsn > l.durable {
		l.durable = lsn
		l.core.Durable(lsn)
	}
}

// noteApplied tells the core which slots the applier has applied.
//
// After a snapshot is installed, the core must learn of the snapshot before it learns that the snapshot's slot is
// applied. The applier publishes them in that order, so this function loads them in the opposite order.
func (l *Loop) noteApplied() {
	applied := l.applier.Applied()
	if r := l.applier.Installed(l.installed); r != nil {
		s := r.Slot
		l.installed = s
		l.core.Install(s, r.Members, r.Checksum)
		l.applier.Skips.Trim(s)
		l.trimLog(s)
	}
	if applied > l.applied {
		l.applied = applied
		l.core.Applied(applied)
	}
}

// trim discards the slots up to s, which a durable local snapshot covers.
func (l *Loop) trim(s wire.Slot) {
	l.notices() // the core must first know that the snapshot's slot is applied
	l.core.Trim(s)
	l.applier.Skips.Trim(s)
	l.trimLog(s)
}

// trimLog asks the syncer to trim the log up to s, after the work that is already queued.
func (l *Loop) trimLog(s wire.Slot) {
	if s <= l.trimmed {
		return
	}
	l.trimmed = s
	w := l.newWork()
	w.Records = append(w.Records, wire.TrimRecord(l.c.ClusterID, l.c.Group, l.c.Node, s))
	l.out.submit(w)
}

// Shutdown fails all pending requests and releases all buffers held by the loop.
func (l *Loop) Shutdown() {
	l.out.begin(l.lossReports)
	saving := false
	for _, e := range slices.Concat(l.events[l.handled:], l.mailbox.Close()) {
		switch e.kind {
		case eventSaving:
			saving = true
		case eventFrame:
			e.frame.Release()
		case eventPropose:
			e.frame.Release()
			l.requests.Refuse(e.done, wire.StatusClosed)
		case eventQuery:
			e.query.Fail(l.requests, wire.StatusClosed)
		case eventFeed:
			l.feeds = append(l.feeds, e.feed)
		case eventTransfer, eventRetire:
			e.onTransfer(api.ErrClosed)
		case eventChange:
			e.change.done(api.ErrClosed)
		case eventRead, eventReplay:
			e.read.Release()
		}
	}
	for _, p := range l.reloads.parked {
		p.frame.Release()
	}
	l.changed(fmt.Errorf("%w: the node is closing", api.ErrUnknown))
	l.failFeeds()
	l.gatherer.Close()
	for l.gathering = true; l.gathering; {
		l.gather(math.MaxInt)
	}
	l.lost(wire.StatusUnknown, wire.StatusClosed)
	for _, q := range l.asked {
		q.Fail(l.requests, wire.StatusClosed)
	}
	for _, token := range slices.Sorted(maps.Keys(l.reads)) { // sorted, to keep simulations deterministic
		l.reads[token].Fail(l.requests, wire.StatusClosed)
	}
	l.lease.publish(paxos.Lease{})
	l.core.Resign(stopReason)
	if saving || l.applier.OnDisk() || l.applier.Typed.Schema() != nil { // a store and a typed state are saved when they close
		l.core.Saving(l.chosen)
	}
	out := l.core.Output()
	if len(out.Records) > 0 && !l.diverged {
		l.dispatchRecords(&paxos.Output{Records: out.Records, LastLSN: out.LastLSN})
		out.Records = nil
	}
	for _, m := range out.Messages {
		if m.Gate == 0 { // messages that would have to wait for a sync are dropped
			l.out.send(m.To, m.Frame.Retain())
		}
	}
	Discard(out)
	l.Flush()
	l.updateLoad()
	l.publish(l.core.Status())
	l.core.Close()
	l.applier.Close()
	l.releaseWithheld() // the closed applier drops them
}

// Discard releases the buffers of a core output that will not be dispatched.
func Discard(out *paxos.Output) {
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
