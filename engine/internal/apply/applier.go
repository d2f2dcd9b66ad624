// Package apply runs a group's state machine. An Applier executes chosen slots in order, filters out duplicate commands,
// answers queries, and takes and restores snapshots.
//
// The Applier has no goroutine of its own. It queues its work and asks its Host to schedule a call to Step.
package apply

import (
	"fmt"
	"log/slog"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/level"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/budget"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// itemKind is the kind of an item in an applier's mailbox.
type itemKind uint8

const (
	itemChosen   itemKind = iota // execute a chosen slot
	itemReads                    // answer linearizable queries once the slot they wait for is applied
	itemQuery                    // answer a query from the current state
	itemLease                    // answer a query under the leader's lease
	itemRestore                  // replace the state with a snapshot
	itemStatus                   // report the applier's status
	itemSnapshot                 // check whether a snapshot is due
	itemScrub                    // check the store
	itemDigest                   // hash the state at a slot
	itemAnswer                   // deliver the answer of a background query
	itemCall                     // run a function, unless the applier stops first
)

// item is one entry of an applier's mailbox.
type item struct {
	kind     itemKind
	chosen   paxos.Chosen      // the slot to execute; the item owns one reference to chosen.Frame
	inflight *request.Inflight // the local clients waiting for the slot, or nil
	reads    *request.ReadBatch
	query    *request.Query
	file     *snapshot.File
	done     chan<- error // receives the result of a restore
	status   *statusRequest
	asked    bool         // take a snapshot even if none is due
	vacate   bool         // take a snapshot that replaces the entire log
	missing  func() error // see Scrub
	verify   bool         // see Scrub
	digest   *digestRequest
	answer   *backgroundQuery
	call     func()
}

// Host is the interface that an Applier needs from its group. Its methods must not block.
type Host interface {
	Now() int64 // nanoseconds from any origin

	// Schedule arranges a call to Step. It is called when work arrives for an idle applier.
	Schedule()
	// Progressed is called after a snapshot has been restored, and as requested by ReportProgress.
	Progressed()

	// Epoch returns the highest ballot known to have won an election.
	Epoch() wire.Ballot
	// LeaseFrom returns the slot that must be applied before a lease read.
	LeaseFrom() wire.Slot
	// LeaseHolds reports whether the lease of ballot b holds now.
	LeaseHolds(b wire.Ballot) bool
	// Confirm resubmits a lease read as a read that a quorum must confirm.
	Confirm(q *request.Query)

	// OwnMembers adapts the configurations in a snapshot to this node; see paxos.Config.Own.
	OwnMembers(paxos.Memberships) paxos.Memberships
	// LearnedUUID is called when the cluster UUID changes. It may write to the disk.
	LearnedUUID(u UUID)
}

// Config holds the settings and the collaborators of an Applier. Only Timed and Observer may be nil.
type Config struct {
	Members  paxos.Memberships // the initial configuration
	Alpha    int               // see paxos.Config.Alpha
	Sessions session.Limits

	Requests     *request.Tracker
	Snapshots    *snapshotter.Keeper
	Snapshotting *atomic.Int32 // number of snapshots being written, shared by all groups of a node

	Backlog *budget.Part // for the chosen slots that wait
	Cache   *budget.Part // for the buffers that are kept for reuse

	Go func(fn func()) bool // runs fn in the background, unless the node is stopping; only for an api.ConcurrentQuerier

	Version    int // the highest version of the state machine that this build supports
	VersionMin int // the lowest one
	// LevelsAbove returns the levels that the log may hold, or zero if the argument covers them.
	LevelsAbove func(level.Levels) level.Levels
	Stored      func() level.Levels // the levels below which the node cannot be rolled back
	SetUpkeep   func(upkeep.Job)    // is called when an upkeep.Machine starts or ceases to have a job

	Upgrade Upgrade // only for an upkeep.Typed

	Log     *slog.Logger
	Latency interface{ Record(nanos int64) } // time from choosing a slot until its clients are answered

	// Timed gets the time that a batch's commands spent in each stage, if this replica proposed it.
	Timed    func(commands, batch, quorum, apply int64)
	Observer health.Observer
}

// Counters holds an applier's event counts.
type Counters struct {
	Slots, Noops, Blocks, Commands, Repeats, Refused, Malformed, Queries, LeaseReads, LeaseLapses aligned.Uint64

	// Timed counts the commands of the batches that this replica proposed. The others sum their time in each stage.
	Timed, BatchNanos, QuorumNanos, ApplyNanos aligned.Uint64
	ConfirmNanos, AnswerNanos                  aligned.Uint64 // the same for Queries
}

// Applier owns a group's state machine and sessions. It executes chosen slots in order and replies to the waiting
// clients. It never accesses the Paxos core. Unless noted otherwise, its exported methods are safe for concurrent use.
type Applier struct {
	Count Counters
	Skips SkipTable

	c         Config
	host      Host
	log       *slog.Logger
	requests  *request.Tracker
	snapshots *snapshotter.Keeper
	shared    shared

	sm       api.StateMachine
	clocked  api.Clocked    // sm, or nil if it does not need the time
	sizer    api.Sizer      // sm, or nil if it does not report its size
	untimed  bool           // the node has warned that a command has no time
	store    *store         // nil unless sm is an open DiskStateMachine
	kept     upkeep.Machine // sm, or nil if it is not one
	typed    *typedMachine  // nil unless sm is an upkeep.Typed
	bounded  upkeep.Bounded // sm, or nil if it is not one
	sessions *session.Table
	box      *batching.Mailbox[item]
	items    []item
	turns    uint32 // number of items handled
	stopped  bool
	done     chan struct{}

	applied  wire.Slot
	ballot   wire.Ballot       // ballot at which the last applied slot was chosen
	checksum uint32            // log checksum up to that slot, or 0 if unknown
	members  paxos.Memberships // the value as of the last applied slot

	upkeeping bool // the last call of Config.SetUpkeep passed a job

	uuid  UUID        // the value as of the last applied slot
	dead  bool        // the state machine failed, so the state must not be used
	epoch wire.Ballot // leader's ballot, reported in the replies for the slot being executed

	run     applyRun
	replies *results.Buffer // the contents of sink
	sink    api.Replies
	result  api.Result
	portion batching.Portion
	waiting []*request.ReadBatch // reads whose slot is not applied yet
	answer  []byte               // reusable buffer for a single answer
	answers []byte               // reusable buffer for the answers to a block of queries
	coming  [readChunk][]byte
	buffers budget.Account // the reusable buffers, between two steps
	out     wire.Answer    // the answer being built

	concurrent  api.ConcurrentQuerier // sm, or nil if it is not one
	concurrency int                   // positive if the last read stopped at a query that must run in the background
	queued      []*backgroundQuery    // bounded by Limits.ClientBytes, like all pending queries
	running     []*backgroundQuery    // started and not yet delivered

	panicAt aligned.Int64 // nanotime of the last logged panic, or 0
	status  statusRequests
	digests []*digestRequest
	watch   stopwatch
	calling atomic.Uint32 // which state machine method is running, as a userCall value
	// turn changes with each item that the applier handles, so that the loop can detect a hang. It is 0 when idle.
	turn atomic.Uint32
}

// applyRun collects the blocks of commands that will be passed to the state machine in one Apply call. Such a "run"
// consists of consecutive blocks of one batch, none of which is a duplicate.
type applyRun struct {
	slot       wire.Slot
	waiters    []api.Completion // one per block of the batch, or nil if no local client is waiting
	payload    []byte           // the entire batch's payload
	start, end int              // the run's byte range in payload
	index      int              // index of the run's first block in the batch
	commands   int
	level      uint8 // from the batch's level block, or 0
	blocks     []runBlock
}

type runBlock struct {
	session wire.SessionID
	first   wire.Seq
}

// New returns an applier for the empty state machine sm.
func New(c Config, h Host, sm api.StateMachine) *Applier {
	a := &Applier{
		c: c, host: h, log: c.Log, requests: c.Requests, snapshots: c.Snapshots,
		sm: sm, sessions: session.New(c.Sessions), members: c.Members, done: make(chan struct{}),
		// The mailbox's capacity of 1 has no effect, because items are added with PutUrgent, which ignores capacity.
		// The group's event loop bounds the queue instead (see Backlog).
		box: batching.NewMailbox[item](1, 1), portion: batching.NewPortion(slotResultBytes),
	}
	a.clocked, _ = sm.(api.Clocked)
	a.sizer, _ = sm.(api.Sizer)
	a.concurrent, _ = sm.(api.ConcurrentQuerier)
	a.typed = newTyped(sm)
	a.kept, _ = sm.(upkeep.Machine)
	a.bounded = upkeep.BoundedOf(sm)
	a.shared.backlog.Part = c.Backlog
	a.buffers.Part = c.Cache
	a.box.Notify(h.Schedule)
	a.replies = hidden.In(&a.sink)
	a.replies.Keeper, a.replies.Max = a, api.ResultsBytesMax
	a.shared.portion.Store(int64(a.portion.Commands()))
	return a
}

// Chosen queues a chosen slot and takes over the reference to its frame. f holds the waiting clients, or is nil.
func (a *Applier) Chosen(c paxos.Chosen, f *request.Inflight) {
	a.shared.backlog.Add(int64(c.Frame.Len()))
	a.put(item{kind: itemChosen, chosen: c, inflight: f})
}

// Reads queues queries that are answered once the slot b.Slot is applied.
func (a *Applier) Reads(b *request.ReadBatch) { a.put(item{kind: itemReads, reads: b}) }

// Query queues a query that is answered from the current state.
func (a *Applier) Query(q *request.Query) { a.putQuery(itemQuery, q) }

// LeaseQuery queues a query that is answered under the lease of q.Ballot, once the slot q.From is applied.
func (a *Applier) LeaseQuery(q *request.Query) { a.putQuery(itemLease, q) }

// put queues an item and takes ownership of the buffer references in it.
func (a *Applier) put(it item) {
	if !a.box.PutUrgent(it) {
		a.drop(&it)
	}
}

// Step handles the queued items. Calls must not overlap. The first call after Close releases the applier's resources.
func (a *Applier) Step() {
	if a.stopped {
		return
	}
	a.items = a.box.Swap(a.items)
	a.watch.last = a.host.Now()
	a.watch.running = true
	for i := range a.items {
		if a.shared.dropQueued.Load() {
			a.drop(&a.items[i])
			continue
		}
		a.turns++
		a.turn.Store(a.turns)
		a.handle(&a.items[i])
		if a.status.urgent.Load() {
			a.answerStatus(a.state())
		}
	}
	a.lap()
	a.watch.running = false
	a.turn.Store(0)
	a.chargeBuffers()
	a.reportProgress()
	if a.box.Closed() {
		a.Release()
	}
}

// chargeBuffers frees the reusable buffers if the node cannot spare them. Each of many groups would otherwise keep space
// for the largest answer that it has ever given.
func (a *Applier) chargeBuffers() {
	const free = 4 << 10 // so that small commands and queries never allocate
	a.buffers.Set(int64(max(cap(a.answer)+cap(a.answers)+cap(a.replies.Bytes)-free, 0)))
	if a.buffers.Used() > a.buffers.Allowance() {
		a.answer = nil
		a.answers = nil
		a.replies.Bytes = nil
		a.result.Results = nil
		a.buffers.Set(0)
	}
}

func (a *Applier) reportProgress() {
	if a.shared.wantApplied.Load() && a.shared.wantApplied.Swap(false) {
		a.host.Progressed()
	}
}

// Release fails the waiting requests and frees the sessions. Call it directly only if Step has never run.
func (a *Applier) Release() {
	a.stopped = true
	for a.awaitQueries(); len(a.running) > 0; {
		a.deliver(a.running[0]) // which also fails the queued queries
	}
	for _, b := range a.waiting {
		b.Fail(a.requests, wire.StatusClosed)
	}
	if a.store == nil && a.typed == nil { // otherwise CloseStore or CloseTyped needs the sessions
		a.sessions.Release()
	}
	a.answerStatus(nil)
	close(a.done)
}

// Close drops the queued items and rejects new ones. Items that a running Step has already taken are still handled.
func (a *Applier) Close() {
	left := a.box.Close()
	for i := range left {
		a.drop(&left[i])
	}
}

// DropQueued makes a running Step discard its remaining items, for a shutdown that is taking too long.
func (a *Applier) DropQueued() { a.shared.dropQueued.Store(true) }

// Done returns a channel that is closed when the applier has stopped.
func (a *Applier) Done() <-chan struct{} { return a.done }

// drop releases an item without processing it and fails any request that is waiting for it.
func (a *Applier) drop(it *item) {
	switch it.kind {
	case itemChosen:
		a.shared.backlog.Release(int64(it.chosen.Frame.Len()))
		it.chosen.Frame.Release()
		if it.inflight != nil {
			a.requests.FailInflight(it.inflight, wire.StatusUnknown)
		}
	case itemReads:
		it.reads.Fail(a.requests, wire.StatusClosed)
	case itemQuery, itemLease:
		it.query.Fail(a.requests, wire.StatusClosed)
	case itemRestore:
		it.done <- api.ErrClosed
	case itemStatus:
		if a.status.forget(it.status) {
			it.status.fn(nil)
		}
	}
}

func (a *Applier) handle(it *item) {
	if a.dead && it.kind != itemAnswer && (it.kind != itemScrub || !a.store.paused) {
		a.drop(it)
		return
	}
	switch it.kind {
	case itemChosen:
		a.slot(it)
	case itemReads:
		if it.reads.Slot > a.applied {
			a.waiting = append(a.waiting, it.reads)
			return
		}
		a.answerReads(it.reads)
	case itemQuery:
		a.answerQuery(it.query, a.host.Epoch())
	case itemLease:
		if it.query.Growing() {
			// More queries may have been added to this block while it was queued. They must see every slot chosen
			// before they arrived, so reload the slot to wait for.
			it.query.Seal()
			it.query.From = max(it.query.From, a.host.LeaseFrom())
		}
		if it.query.From > a.applied {
			b := request.GetReadBatch()
			b.Queries, b.Slot, b.ByLease = append(b.Queries, it.query), it.query.From, true
			a.waiting = append(a.waiting, b)
			return
		}
		a.byLease(it.query)
	case itemCall:
		it.call()
	case itemAnswer:
		a.deliver(it.answer)
	case itemRestore:
		a.awaitQueries()
		err := a.restore(it.file)
		a.dead = err != nil
		it.done <- err
	case itemSnapshot:
		a.shared.snapAsked.Store(false)
		if a.store != nil {
			a.maintainStore(it)
		} else if it.vacate && a.snapshots.Vacate(a.applied) || it.asked || a.snapshots.Due(a.applied) {
			a.snapshot()
		}
	case itemScrub:
		a.scrub(it.missing, it.verify)
	case itemDigest:
		if it.digest != nil {
			a.digests = append(a.digests, it.digest)
		}
		a.serveDigests()
	case itemStatus:
		if a.status.forget(it.status) {
			it.status.fn(a.state())
		}
	default:
		panic(fmt.Sprintf("BUG: engine: apply item of kind %d", it.kind))
	}
}

// slot executes a chosen slot.
func (a *Applier) slot(it *item) {
	c, size := &it.chosen, int64(it.chosen.Frame.Len())
	a.shared.backlog.Release(size)
	if c.Slot <= a.applied {
		// A snapshot that includes this slot was restored while the slot was waiting in the queue.
		c.Frame.Release()
		if it.inflight != nil {
			a.requests.FailInflight(it.inflight, wire.StatusUnknown)
		}
		return
	}
	if c.Slot != a.applied+1 {
		panic(fmt.Sprintf("BUG: engine: slot %d handed to the applier after slot %d", c.Slot, a.applied))
	}
	var waiters []api.Completion
	if it.inflight != nil {
		waiters, a.epoch = it.inflight.Waiters, it.inflight.Ballot
	}
	before := a.sessions.Commands
	a.execute(c.Slot, c.Value, waiters)
	if a.dead { // execute has answered the waiting clients
		c.Frame.Release()
		if it.inflight != nil {
			request.PutInflight(it.inflight)
		}
		return
	}
	if a.store != nil {
		a.store.rawBytes += int64(c.Value.RawLen())
		if a.sessions.Commands != a.store.commands {
			a.snapshots.Uncommitted()
		}
	}
	if c.Value.IsMembers() || len(a.members) > 1 {
		a.members = a.members.After(c.Slot, c.Value, a.c.Alpha)
	}
	commands := int64(a.sessions.Commands - before)
	c.Frame.Release()
	a.applied, a.ballot, a.checksum = c.Slot, c.Ballot, c.Checksum
	a.published()
	a.sampleHash()
	a.Count.Slots.Inc()
	if f := it.inflight; f != nil {
		took := a.host.Now() - f.Learned
		a.c.Latency.Record(took)
		a.Count.Timed.Add(uint64(commands))
		a.Count.BatchNanos.Add(uint64(commands * (f.Proposed - f.Arrived)))
		a.Count.QuorumNanos.Add(uint64(commands * (f.Learned - f.Proposed)))
		a.Count.ApplyNanos.Add(uint64(commands * took))
		if a.c.Timed != nil {
			a.c.Timed(commands, f.Proposed-f.Arrived, f.Learned-f.Proposed, took)
		}
		request.PutInflight(it.inflight)
	}
	if len(a.waiting) > 0 {
		a.answerWaiting()
	}
	due := a.snapshots.Applied(c.Slot, size)
	if len(a.digests) > 0 {
		a.serveDigests()
	}
	if due {
		a.snapshot()
	} else if a.store != nil {
		a.commitIfDue(false)
	}
}

// published makes the applied slot and the command and session counts visible to other goroutines.
func (a *Applier) published() {
	a.publishSize()
	if a.typed != nil {
		a.typed.publish()
		a.noteDrop(false)
	}
	a.shared.commands.Store(a.sessions.Commands)
	a.shared.sessions.Store(int64(a.sessions.Len()))
	a.shared.time.Store(a.sessions.Time)
	a.shared.hashing.Store(a.sessions.Results != 0)
	a.shared.applied.Store(uint64(a.applied))
	if a.kept != nil {
		if job := a.kept.Upkeep(); (job != nil) != a.upkeeping {
			a.upkeeping = job != nil
			a.c.SetUpkeep(job)
		}
	}
}

// execute passes the new blocks of a batch to the state machine, skips duplicates, and replies to every block.
func (a *Applier) execute(slot wire.Slot, batch wire.Batch, waiters []api.Completion) {
	if batch.IsNoop() || batch.IsMembers() {
		a.Count.Noops.Inc()
		if waiters != nil {
			panic(fmt.Sprintf("BUG: engine: waiters for the no-op in slot %d", slot))
		}
		return
	}
	if batch.Compressed() {
		buf := wire.Get(batch.RawLen())
		defer buf.Release()
		plain, err := batch.Plain(buf)
		if err != nil {
			// Every replica sees the same malformed bytes, so every replica skips this slot.
			a.Count.Malformed.Inc()
			a.Skips.addSlot(slot)
			for _, w := range waiters {
				a.requests.Refuse(w, wire.StatusInvalid)
			}
			return
		}
		batch = plain
	}
	if waiters != nil && len(waiters) != batch.BlockCount() {
		panic(fmt.Sprintf("BUG: engine: %d waiters for the %d blocks of slot %d", len(waiters),
			batch.BlockCount(), slot))
	}
	r := &a.run
	r.slot, r.waiters, r.payload, r.level = slot, waiters, batch.Payload(), 0
	at, i := 0, 0
	for blk := range batch.Blocks().All() {
		a.block(i, blk, at)
		at, i = at+len(blk.Bytes()), i+1
	}
	a.flush()
	r.waiters, r.payload = nil, nil
	a.Count.Blocks.Add(uint64(i))
}

// block handles block i of the batch, which starts at byte offset at in the payload. A new block is queued in a.run for
// the next Apply call. A duplicate or rejected block is answered without being executed.
func (a *Applier) block(i int, blk wire.Block, at int) {
	id := blk.Session()
	if blk.Count() == 0 {
		a.flush()
	} else if a.Version() < a.c.VersionMin && !a.dead {
		a.stopOn(fmt.Errorf("engine: slot %d: %w", a.run.slot, CheckRetired(a.Version(), uint64(blk.Count()), a.c.VersionMin)))
	}
	switch {
	case a.dead:
		a.abandon(i)
		return
	case blk.Count() == 0:
		a.openOrClose(i, blk)
		return
	case id == 0:
		a.join(i, blk, at)
		return
	}
	v, kept, refused := a.sessions.Admit(blk, a.run.slot, i)
	if v == session.Fresh {
		a.join(i, blk, at)
		return
	}
	// One Apply call takes only adjacent blocks. This block is skipped, so execute the blocks queued before it now.
	if len(a.run.blocks) > 0 {
		if a.flush(); a.dead {
			a.abandon(i)
			return
		}
		// Check the block again, because it may be a retry of one of the blocks that were just executed.
		v, kept, refused = a.sessions.Admit(blk, a.run.slot, i)
	}
	a.Skips.add(a.run.slot, uint32(i))
	r := a.reply(blk)
	switch v {
	case session.Repeat:
		a.Count.Repeats.Inc()
		kept.Fill(r)
	case session.Refused:
		a.Count.Refused.Inc()
		r.Status, r.Slot, r.Index = refused, a.run.slot, uint32(i)
	default:
		panic(fmt.Sprintf("BUG: engine: block %d of session %d judged %d after its run was executed",
			blk.First(), id, v))
	}
	a.complete(i)
}

// openOrClose handles a block without commands. Such a block opens a session, closes one, or sets the cluster UUID,
// the level or the time.
func (a *Applier) openOrClose(i int, blk wire.Block) {
	r := a.reply(blk)
	r.Slot, r.Index, r.Empty = a.run.slot, uint32(i), true
	switch d := blk.Directive(); d.Kind {
	case wire.DirectiveUUID:
		step := wire.FoundingStep(d.Arg)
		a.applyUUID(UUID{d.Value, step != wire.FoundingOpen}, step == wire.FoundingAnew)
	case wire.DirectiveLevels, wire.DirectiveResultsReset, wire.DirectiveSchema:
		a.applyLevels(blk)
	case wire.DirectiveTime:
		a.sessions.Time = max(a.sessions.Time, int64(d.Value))
	case wire.DirectiveTimeReset:
		a.sessions.Time = int64(d.Value)
		if a.typed != nil {
			a.typed.hashes.next = 0
		}
	default: // a client's block, or a DirectiveSaltedOpen, which has no session either
		if blk.Session() == 0 {
			a.openSession(r, blk)
		} else if !a.sessions.Close(blk.Session()) {
			r.Status = wire.StatusSessionGone
		}
	}
	a.complete(i)
}

// join adds a block to a.run, the blocks queued for the next Apply call.
func (a *Applier) join(i int, blk wire.Block, at int) {
	r := &a.run
	if len(r.blocks) == 0 {
		r.start, r.index = at, i
	}
	r.end = at + len(blk.Bytes())
	r.commands += blk.Count()
	r.blocks = append(r.blocks, runBlock{blk.Session(), blk.First()})
}

// flush passes the blocks queued in a.run to the state machine and replies to their clients.
func (a *Applier) flush() {
	r := &a.run
	if len(r.blocks) == 0 {
		return
	}
	b := wire.Run(r.payload[r.start:r.end:r.end], len(r.blocks), r.commands).WithLevel(r.level).WithVersion(a.Version())
	a.replies.Reset(b)
	a.enter(callApply)
	if !a.setTime() && a.clocked != nil && !a.untimed {
		a.untimed = true
		a.log.Warn("the state machine has a method SetTime, but earlier commands ran without it; the engine will " +
			"call it before new commands (see engine.Clocked), so rename it if it has another purpose")
	}
	a.sm.Apply(r.slot, b, &a.sink)
	a.enter(callNone)
	if plant.Is(plant.SlowApply) {
		busyWait()
	}
	if plant.Is(plant.ThrottledApply) {
		time.Sleep(time.Duration(r.commands) * 25 * time.Microsecond)
	}
	if err := a.replies.Err(); err != nil {
		a.stopOn(fmt.Errorf("engine: the state machine failed to apply slot %d: %w", r.slot, err))
		for j := range r.blocks {
			a.abandon(r.index + j)
		}
		r.blocks, r.commands = r.blocks[:0], 0
		return
	}
	a.replies.Finish(r.slot)
	a.hashResults()
	if a.typed != nil {
		a.typed.drops.executed(r.slot)
	}
	if o := a.c.Observer; o != nil {
		o.Applied(r.slot, b, a.replies.Checksum())
	}
	if uint32(r.level) > a.shared.level.Load() {
		a.shared.level.Store(uint32(r.level))
	}
	bytes := 0
	a.Count.Commands.Add(uint64(r.commands)) // before the replies, so that a caller finds its command counted
	for j, rb := range r.blocks {
		bytes += a.replies.Blocks[j].Filled
		if rb.session != 0 && j >= a.replies.Evicted {
			a.remember(j)
		}
		if r.waiters != nil {
			a.answerBlock(j)
		}
	}
	a.portion.Learn(r.commands, bytes)
	if n := int64(a.portion.Commands()); n != a.shared.portion.Load() {
		a.shared.portion.Store(n)
	}
	a.sessions.Commands += uint64(r.commands)
	r.blocks, r.commands = r.blocks[:0], 0
}

// abandon answers block i after the state machine has failed. The other replicas still execute the block.
func (a *Applier) abandon(i int) {
	if a.run.waiters != nil {
		a.requests.Refuse(a.run.waiters[i], wire.StatusUnknown)
	}
}

// reply resets a.result to an empty reply for blk and returns the reply.
func (a *Applier) reply(blk wire.Block) *wire.Reply {
	a.result = api.Result{Reply: wire.Reply{Count: uint32(blk.Count()), Session: blk.Session(), First: blk.First()}}
	return &a.result.Reply
}

// complete delivers a.result to the client waiting for block i, if there is one.
func (a *Applier) complete(i int) {
	if a.run.waiters != nil {
		a.result.Epoch = a.epoch
		if plant.Is(plant.RepliesSwapped) {
			i = (i + 1) % len(a.run.waiters)
		}
		a.run.waiters[i].Complete(&a.result)
	}
}
