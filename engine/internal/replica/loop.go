// Package replica runs the replication loop of one group. A Loop feeds the Paxos core with frames from peers, batches of
// commands and ticks, and carries out the core's output:
//
//	peers, clients -> mailbox -> core -> messages to the network, records to the syncer, chosen slots to the applier
//
// Start with Loop.Iterate, which lists the phases. The type proposer does the batching and the pipelining, and
// pacer.hold times each batch. The outbox collects the records that share a group commit.
//
// The Loop has no goroutine of its own. A scheduler or the simulator calls it, one iteration at a time.
package replica

import (
	"log/slog"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/wire"
)

// Loop owns a group's Paxos core. It never blocks, and hands all slow work to the syncer, the applier or
// the transport. Each iteration handles every queued event, so under load more work shares one iteration, one write and
// one fdatasync.
//
// The exported methods in events.go and shared.go, Claim and RunClaimed are safe for concurrent use, unless they say
// otherwise. All others belong to the goroutine that runs the loop.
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

	core     *paxos.Replica
	controls coreControls
	now      int64 // nanotime at the start of the current iteration

	// These parts carry the requests. None of them refers to the loop.
	inbox       inbox
	singles     singles
	proposer    *proposer // nil unless this node accepts proposals
	window      window
	reads       reads
	subscribers subscribers
	out         outbox

	shared shared // what other goroutines read or set
	lease  Lease
	memory memory

	// These parts do the bookkeeping.
	clock      ticker
	quiescence quiescence
	streak     streak
	load       loadShare
	logFull    logFull
	waiting    waiting
	timing     timing
	members    membership
	reloads    reloads
	replay     replayer
	watch      applierWatch

	chosen    wire.Slot // last slot given to the applier
	recorded  wire.LSN  // last record given to the syncer
	durable   wire.LSN  // last value reported to the core
	applied   wire.Slot // last value reported to the core
	installed wire.Slot // last value reported to the core
	trimmed   wire.Slot // last trim point sent to the syncer

	lossReports uint64 // number of eventVotesLost events handled so far; catches up with shared.lossReports
	// lossReportsAtStart is the value of lossReports when this iteration began. If votes are reported lost after that,
	// the syncer drops the messages that this iteration gave it.
	lossReportsAtStart uint64

	ballot        wire.Ballot // with which this node last won an election
	retired       bool        // it has resigned because it is about to close
	diverged      bool        // the core has found a divergence, so none of its later output may be used
	proposingUUID bool        // a cluster UUID proposal is in flight
	recovered     recovered
	votedBefore   bool // the node's identity already records that it has voted
}

// New returns a loop that queues events until Start is called.
func New(c Config, h Host, cluster Cluster, m Monitor) *Loop {
	l := &machine.MakeHuge[Loop](1)[0] // with many groups, TLB misses are a noticeable part of the CPU time
	*l = Loop{
		c:         c,
		host:      h,
		cluster:   cluster,
		monitor:   m,
		log:       c.Log,
		requests:  c.Requests,
		applier:   c.Applier,
		snapshots: c.Snapshots,
		inbox:     inbox{mailbox: batching.NewMailbox[event](c.PeerItems, c.PeerBytes)},
		window:    window{max: c.Window, load: c.Load},
		reads:     reads{requests: c.Requests, pending: make(map[uint64]*request.ReadBatch), token: c.FirstToken},
		lease:     Lease{clock: h},
		load:      loadShare{node: c.Load},
		timing:    timing{voted: make([]voteTime, 2*c.Window)},
	}
	l.memory.open(&c.Budget)
	l.inbox.mailbox.Notify(func() {}) // see Loop.wake
	return l
}

// Start gives the loop its Paxos core. The slots up to backupSlot came from a backup, and are not votes of this node.
// The first iteration carries out the work that the core produced while loading the log.
func (l *Loop) Start(core *paxos.Replica, backupSlot wire.Slot) {
	l.core = core
	l.controls = hidden.In(core)
	l.recovered.backup = backupSlot
	l.recovered.promised = core.Status().Promised
	l.expectBallots()
	l.subscribers = subscribers{log: core, skips: &l.applier.Skips}
	l.clock.start(l.host.Now(), l.c.Tick)
	l.publish(core.Status())
	l.snapshots.Started(core.Status().Trimmed)
	l.applier.Skips.Trim(core.Status().Trimmed)
	l.publishMembers(core.Memberships())
}

// Iterate handles all queued events, and carries out what the core makes of them. The caller must then call Flush. If
// tick is set, the iteration includes a tick, unless the group is quiescent.
//
// The numbers are the steps of a command's path in docs/internals/architecture.md. A command needs at least two
// iterations: one that proposes it, and one that has the votes.
func (l *Loop) Iterate(tick bool) {
	ticksBefore := l.clock.ticks

	// 1. Arrival. Commands go to the proposer, and the peers' messages to the core.
	l.arrive(tick)

	// 2. Batch. This follows all arrivals, so that they share a slot, and so that their votes have made room.
	l.batch()
	l.noteWaits()
	l.reads.ask(l.ballot, l.readIndex)
	l.countRequests()

	out := l.core.Output()
	voted := len(out.Records) > 0 && !l.leading()
	freed := len(out.Chosen)+len(out.Moved)+len(out.Events) > 0 // a change of leadership empties the window too

	// 3. Send and write. Flush passes the messages to the peers, and the records to the syncer, which does step 4.
	l.sendAndWrite(out)

	// 5. Choose. Chosen slots go to the applier, which does step 6: it executes them and answers their clients.
	l.choose(out)

	// This follows choose, so that chosen batches get their results before a lost leadership fails the rest.
	l.changeState(out.Events)

	if freed {
		l.wakeForNextBatch()
	}
	l.maintain(ticksBefore)
	l.planSleep(l.clock.ticks != ticksBefore, voted)
	l.Count.BusyNanos.Add(uint64(l.host.Now() - l.now))
}

// maintain does the background work. It follows sendAndWrite, because a slot may leave the memory only
// after the syncer has its record.
func (l *Loop) maintain(ticksBefore uint64) {
	l.memory.taken = 0
	l.replayMore()
	l.serveSubscribers()
	l.evict()
	if l.clock.ticks != ticksBefore {
		l.afterTicks(ticksBefore)
	}
	l.chargeMemory()
	l.load.setBusy(l.proposer.inFlight() > 0)
}

// planSleep decides what wakes the loop next: the disk, the applier, a tick or which events. The last three depend on
// whether the group is quiescent. The arguments say whether the iteration included a tick and a follower's vote.
func (l *Loop) planSleep(ticked, voted bool) {
	l.awaitDurable()
	l.updateQuiescence(ticked, voted)
	l.awaitApplied()
	l.planTick()
	l.postponeEvents()
}

// Deadline returns the time at which the loop must run even if no event arrives, or math.MaxInt64 if there is none.
func (l *Loop) Deadline() int64 {
	if at, ok := l.BatchDeadline(); ok && !l.proposer.heldBack {
		return min(at, l.NextTick())
	}
	return l.NextTick()
}

// BatchDeadline returns the time at which the next batch stops waiting, unless only an event can end its wait.
func (l *Loop) BatchDeadline() (nanos int64, ok bool) {
	if !l.leading() {
		return 0, false
	}
	return l.proposer.pacer.deadline(l.now, l.singles.waiting)
}
