// Package apply runs a group's state machine. An Applier executes chosen slots in order, filters out duplicate commands,
// answers queries, and takes and restores snapshots.
//
// The Applier has no goroutine of its own. It queues its work and asks its Host to schedule a call to Step.
package apply

import (
	"fmt"
	"log/slog"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/results"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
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
	LevelsAbove func(feature.Levels) feature.Levels
	Stored      func() feature.Levels // the levels below which the node cannot be rolled back
	SetUpkeep   func(upkeep.Job)      // is called when an upkeep.Machine starts or ceases to have a job

	Upgrade Upgrade // only for an upkeep.Typed

	Log     *slog.Logger
	Latency interface{ Record(nanos int64) } // time from choosing a slot until its clients are answered

	// Timed gets the time that a batch's commands spent in each stage, if this replica proposed it.
	Timed    func(commands, batch, quorum, apply int64)
	Observer adminapi.Observer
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

	// The jobs other than applying. Each owns its state, and runs between two slots, as an item of the mailbox.
	Reader   Reader
	Status   Status
	Hashes   Hashes
	Replay   Replay
	Digests  Digests
	Sizes    Sizes
	Scrubber Scrubber
	Typed    Typed

	c         Config
	host      Host
	log       *slog.Logger
	requests  *request.Tracker
	snapshots *snapshotter.Keeper
	shared    shared

	sm       api.StateMachine
	clocked  api.Clocked    // sm, or nil if it does not need the time
	untimed  bool           // the node has warned that a command has no time
	store    *store         // nil unless sm is an open DiskStateMachine
	kept     upkeep.Machine // sm, or nil if it is not one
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

	jump *snapshotter.Position // where the next slot jumps to, until that is saved; otherwise nil

	upkeeping bool // the last call of Config.SetUpkeep passed a job

	uuid  UUID        // the value as of the last applied slot
	dead  bool        // the state machine failed, so the state must not be used
	epoch wire.Ballot // leader's ballot, reported in the replies for the slot being executed

	run     applyRun
	replies *results.Buffer // the contents of sink
	sink    api.Replies
	result  api.Result
	portion batching.Portion
	buffers budget.Account // the reusable buffers, between two steps

	panicAt aligned.Int64 // nanotime of the last logged panic, or 0
	watch   stopwatch
	calling atomic.Uint32 // which state machine method is running, as a userCall value
	// turn changes with each item that the applier handles, so that the loop can detect a hang. It is 0 when idle.
	turn atomic.Uint32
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
	a.Reader.a = a
	a.Scrubber.a = a
	a.Sizes.a = a
	a.Digests.a = a
	a.Hashes.a = a
	a.Replay.a = a
	a.Status.a = a
	a.Typed.a = a
	a.clocked, _ = sm.(api.Clocked)
	a.Sizes.sizer, _ = sm.(api.Sizer)
	a.Reader.concurrent, _ = sm.(api.ConcurrentQuerier)
	if t, ok := sm.(upkeep.Typed); ok {
		a.Typed.sm = t
		a.Typed.schema = t.Schema()
		a.Typed.hashes = &stateHashes{a: a}
	}
	a.kept, _ = sm.(upkeep.Machine)
	a.Sizes.bounded = upkeep.BoundedOf(sm)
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

// putQuery queues a query that needs no quorum.
func (a *Applier) putQuery(kind itemKind, q *request.Query) {
	q.Since = a.host.Now()
	q.Confirming = 0
	a.put(item{kind: kind, query: q})
}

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
		if a.Status.urgent.Load() {
			a.Status.answer(a.Status.state())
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
	a.buffers.Set(int64(max(cap(a.Reader.answer)+cap(a.Reader.answers)+cap(a.replies.Bytes)-free, 0)))
	if a.buffers.Used() > a.buffers.Allowance() {
		a.Reader.answer = nil
		a.Reader.answers = nil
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
	a.Reader.release()
	if a.store == nil && a.Typed.sm == nil { // otherwise CloseStore or Typed.Close needs the sessions
		a.sessions.Release()
	}
	a.Status.answer(nil)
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
		if a.Status.forget(it.status) {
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
		a.Reader.confirmed(it.reads)
	case itemQuery:
		a.Reader.stale(it.query)
	case itemLease:
		a.Reader.leased(it.query)
	case itemCall:
		it.call()
	case itemAnswer:
		a.Reader.deliver(it.answer)
	case itemRestore:
		a.Reader.awaitQueries()
		err := a.restore(it.file)
		a.dead = err != nil
		it.done <- err
	case itemSnapshot:
		a.shared.snapAsked.Store(false)
		if a.jump != nil {
			a.finishJump()
		} else if a.store != nil {
			a.store.maintain(it)
		} else if it.vacate && a.snapshots.Vacate(a.applied) || it.asked || a.snapshots.Due(a.applied) {
			a.snapshot()
		}
	case itemScrub:
		a.Scrubber.scrub(it.missing, it.verify)
	case itemDigest:
		if it.digest != nil {
			a.Digests.waiting = append(a.Digests.waiting, it.digest)
		}
		a.Digests.serve()
	case itemStatus:
		if a.Status.forget(it.status) {
			it.status.fn(a.Status.state())
		}
	default:
		panic(fmt.Sprintf("BUG: engine: apply item of kind %d", it.kind))
	}
}
