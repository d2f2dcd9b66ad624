package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Driver runs a node without goroutines or a real clock, for deterministic simulation. Applications do not need it. The
// caller executes the work of each goroutine one step at a time, in any order that it chooses. The steps run the same
// code as a real Node. Each goroutine in docs/internals/architecture.md has its own method:
//
//	loop              GroupDriver.Step          when TurnDue, and with tick set when TickDue
//	                  GroupDriver.Flush         when FlushDue
//	syncer            Driver.Write, then Sync   when WriteDue, SyncDue
//	applier           GroupDriver.Apply         when ApplyDue
//	receiver          GroupDriver.Receive       when ReceiveDue
//	snapshot writer   GroupDriver.Job           when JobDue
//	background query  GroupDriver.Query         while Queries is not 0
//	snapshot sender   GroupDriver.Transfer      when TransferDue, and with retry set every TransferRetry
//	monitor           Driver.Watch              on every tick
//	admission         Driver.Inquire            when InquireDue
//	background sync   Driver.Flush              periodically, with the interval fsync policy
//	connections       the handler passed to the Transport, and Driver.Connect
//	Do, WhileLeading  DriverConfig.Go and DriverConfig.Wait
//
// Any other step may run between Write and Sync, which models disk latency. A Driver is not safe for concurrent use.
type Driver struct {
	n      *Node
	c      DriverConfig
	groups []*GroupDriver
	disk   *commit.Steps
	usage  []Usage

	inquireAt     int64         // by DriverConfig.Clock
	speedInterval time.Duration // see driverTuning

	hiddenControls
}

// controls has the methods of a Driver that are only for package sim, which reaches them with hidden.In.
type controls struct{ *Driver }

type hiddenControls = hidden.Field[controls]

// GroupDriver runs the steps of one group of a Driver. It is for simulators.
type GroupDriver struct {
	d         *Driver
	g         *Group
	applier   *apply.Steps
	jobs      []func() // pending snapshot writes
	queries   []func() // pending background queries
	snapshots *snapshotter.Steps
	usage     [usedKinds]Usage
	woken     bool // the loop has asked its scheduler for an iteration
	contacts  int  // value of paxos.Replica.Contacts when the limits in d.usage were last computed

	hiddenGroupControls
}

// groupControls is like controls, for a GroupDriver.
type groupControls struct{ *GroupDriver }

type hiddenGroupControls = hidden.Field[groupControls]

// DriverConfig supplies a simulated node's clocks, randomness and hooks. The fields up to Chosen are required.
type DriverConfig struct {
	// Now returns the time in nanoseconds since an arbitrary origin. The time may jump.
	Now func() int64
	// Clock returns the monotonic time used for leases, in nanoseconds since an arbitrary origin.
	Clock  func() int64
	Salt   func() uint64                                                  // random numbers for log segments and IDs
	Core   func(*paxos.Config)                                            // may modify each core's configuration
	Event  func(wire.GroupID, paxos.Event)                                // called for every state transition
	Chosen func(g wire.GroupID, s wire.Slot, b wire.Ballot, v wire.Batch) // called for each slot before it is applied
	Limits Limits

	FirstSegment int64         // size of the log's first segment in bytes, or 0 for the default
	HashInterval time.Duration // how often the replicas compare their hashes, or 0 for the default

	// If Inline is set, connections may run a group's loop themselves, as they do over TCP. Inline is then called while a
	// frame is being delivered. It may call GroupDriver.Turn, or leave the loop due.
	Inline func(wire.GroupID)

	// Go and Wait let a simulator run Group.Do, Group.WhileLeading and forwarding as coroutines. Go starts one. Wait
	// suspends the current one until it has received from one of the channels, which it returns. If limit is not 0, Wait
	// returns nil after that long.
	Go   func(fn func())
	Wait func(limit time.Duration, channels ...<-chan struct{}) <-chan struct{}

	driverTuning
}

// driverTuning holds the settings that are only for package sim.
type driverTuning = hidden.Field[struct {
	SpeedInterval time.Duration // how often the voters compare their speeds, or 0 for the default
	BatchInterval time.Duration // the one that the node has chosen under a CPU limit
	FirstLevel    int           // the level of a new data directory, or 0 for the highest
}]

// TransferRetry is the interval, in nanoseconds, at which to call GroupDriver.Transfer with retry set.
const TransferRetry = int64(snapshotter.Retry)

// NewDriver starts a simulated node, loading its data directory as Open does. c.Transport is required. It returns the
// same errors as Open, and there is nothing to close after an error.
func NewDriver(c Config, dc DriverConfig) (*Driver, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	given := c
	c = c.withDefaults()
	tuning := hidden.Get(&dc.driverTuning)
	d := &Driver{c: dc, speedInterval: tuning.SpeedInterval}
	*hidden.Get(&d.hiddenControls) = controls{d}
	d.n = newNode(c, dc.Limits, d)
	d.n.gate.Adapt(tuning.BatchInterval)
	if err := c.validate(); err != nil {
		return nil, err
	}
	if c.Transport == nil {
		return nil, errors.New("engine: a driven node needs a transport")
	}
	n := d.n
	n.net = c.Transport
	n.links = n.newLinks()
	n.connectDuties()
	for range c.Groups {
		g := &GroupDriver{d: d}
		*hidden.Get(&g.hiddenGroupControls) = groupControls{g}
		d.groups = append(d.groups, g)
	}
	cores, err := n.recover()
	if err != nil {
		rejoin := n.rejoinsAfter(err)
		n.abandon()
		if rejoin {
			return NewDriver(n.rejoinConfig(given, err), dc)
		}
		return nil, err
	}
	n.syncer = commit.New(committer{n}, hidden.In(n.wal))
	d.disk = n.syncer.Steps()
	for i, g := range n.groups {
		g.receiver = g.snapshots.Receiver(func() {})
		g.loop.Start(cores[i], g.applier.BackupSlot())
	}
	if err := n.net.Serve(n.receive); err != nil {
		n.fail(fmt.Errorf("engine: serve: %w", err))
	}
	for _, g := range n.groups {
		g.loop.Iterate(false)
		g.loop.Flush()
	}
	return d, nil
}

// attach connects the driver to its group, and returns the function that receives the core's events.
func (d *GroupDriver) attach(g *Group) func(paxos.Event) {
	d.g, d.snapshots = g, g.snapshots.Steps()
	d.applier = g.applier.Steps(func(c paxos.Chosen) { d.d.c.Chosen(g.id, c.Slot, c.Ballot, c.Value) })
	return func(e paxos.Event) { d.d.c.Event(g.id, e) }
}

// Err returns the node's fatal error, or nil. A failed node ignores further steps and should be closed.
func (d *Driver) Err() error { return d.n.Err() }

// Groups returns the drivers of the node's groups, ordered by ID.
func (d *Driver) Groups() []*GroupDriver { return d.groups }

// Verdict returns the condition in which the log was found at startup.
func (d *Driver) Verdict() wal.Verdict { return d.n.wal.Verdict() }

// WriteDue reports whether there is work for the disk and the disk is free.
func (d *Driver) WriteDue() bool { return d.disk.WriteDue() }

// SyncDue reports whether a Write is waiting for its Sync.
func (d *Driver) SyncDue() bool { return d.disk.SyncDue() }

// Write appends the queued records to the log. If the disk is full, WriteDue stays true.
func (d *Driver) Write() {
	if d.Err() == nil {
		d.step(d.disk.Write())
	}
}

// Sync makes the last Write durable and sends the messages that were waiting for it.
func (d *Driver) Sync() {
	if d.Err() == nil {
		d.step(d.disk.Sync())
	}
}

// step fails the node if a syncer step returned an error.
func (d *Driver) step(err error) {
	if err != nil {
		d.n.fail(err)
	}
}

// Flush runs the background sync of the interval fsync policy. If the sync fails, the node stops at its next log write.
func (d *Driver) Flush() {
	if d.Err() == nil {
		_ = d.n.wal.Flush() // the log remembers the error and returns it from later calls
	}
}

// Connect opens a client connection. The node passes its frames to reply, and the result takes the client's frames.
func (d *Driver) Connect(reply func(*wire.Buffer) bool) (send func(*wire.Buffer)) {
	port := d.n.server.Open(trustedConn(reply))
	port.OwnReader = d.runsInline()
	return port.Frame
}

// runsInline reports whether DriverConfig.Inline is set. d may be nil.
func (d *Driver) runsInline() bool { return d != nil && d.c.Inline != nil }

// Group returns the underlying group. Call its blocking methods only from a coroutine (see DriverConfig.Go).
func (d *GroupDriver) Group() *Group { return d.g }

// Watch runs one tick of the node's monitor, which detects failed peers on behalf of idle groups. It also compares
// the node's speed and clock with its peers' when that is due.
func (d *Driver) Watch() {
	if d.Err() == nil {
		d.n.monitor.Tick()
		d.n.speed.StepIfDue()
		d.n.time.Step()
	}
}

// ReportCapacity takes the place of measuring the memory and the disk. bytes is the size to which the node's key-value
// stores may grow, or math.MaxInt64.
func (d controls) ReportCapacity(bytes int64) {
	if d.Err() == nil {
		d.n.headroom.Simulate(bytes)
	}
}

// Status returns the Paxos core's status, or the last one that was published if the node has stopped.
func (d *GroupDriver) Status() paxos.Status {
	if d.d.n.down() { // the syncer still sends messages after the core has been closed
		return d.g.loop.Status()
	}
	return d.g.loop.Core().Status()
}

// Turn is Step followed by Flush.
func (d *GroupDriver) Turn(tick bool) {
	d.Step(tick)
	d.Flush()
}

// Step runs one loop iteration, whose frames and log records then wait for Flush. If tick is set, the iteration includes
// a tick.
func (d *GroupDriver) Step(tick bool) {
	if d.d.Err() == nil {
		d.woken = false
		d.g.loop.Iterate(tick)
	}
}

// FlushDue reports whether the output of a Step is waiting.
func (d *GroupDriver) FlushDue() bool { return d.g.loop.FlushDue() }

// Flush passes the loop's output to the network and the syncer, as a worker does at the end of a round.
func (d *GroupDriver) Flush() {
	if d.d.Err() == nil {
		d.g.loop.Flush()
	}
}

// TickDue reports whether a worker would now run an iteration with a tick. A healthy group needs few of those, and makes
// up for the other ticks from DriverConfig.Now. Ticking a group more often is harmless.
func (d *GroupDriver) TickDue() bool { return d.g.loop.TickDue() }

// Rests reports whether the group is quiescent and so needs no ticks.
func (d *GroupDriver) Rests() bool { return d.g.loop.Quiescent() }

// HandOver asks the group's leader to transfer leadership to another node. The request may be rejected.
func (d *GroupDriver) HandOver(to wire.NodeID) {
	d.g.loop.Transfer(to, func(error) {})
}

// Degrade is like HandOver, but the leader acts as a slow one does, and leaves proposals open rather than stay.
func (d groupControls) Degrade(to wire.NodeID) { d.g.loop.HandOver(to, "it is told that it is slow") }

// Verdict returns the name of the verdict on the replica's votes, as the node reports it to the status command.
func (d groupControls) Verdict() string { return d.g.loop.Verdict().String() }

// Gone reports to the node that a peer's process has exited, as a transport would. The report may be false.
func (d *Driver) Gone(id wire.NodeID) { d.n.monitor.PeerGone(id) }

// Lease returns the published lease. Its Until field is a DriverConfig.Clock time.
func (d *GroupDriver) Lease() paxos.Lease { return d.g.loop.Lease().Load() }

// LeaseReads returns the number of queries answered under a lease.
func (d *GroupDriver) LeaseReads() uint64 { return d.g.applier.Count.LeaseReads.Load() }

// TurnDue reports whether the loop has something to do.
func (d *GroupDriver) TurnDue() bool { return d.woken && d.g.loop.Due() }

// Overlooked reports whether the event loop has missed a wakeup, which is a bug. In that state, commands are ready to
// be proposed, but nothing will run the loop before the next tick.
func (d *GroupDriver) Overlooked() bool { return d.g.loop.Overlooked() }

// Deadline returns the time at which a batch delay expires. Turn must be called then, even if no event has arrived.
func (d *GroupDriver) Deadline() (nanos int64, ok bool) { return d.g.loop.BatchDeadline() }

// ApplyDue reports whether the applier has something to do.
func (d *GroupDriver) ApplyDue() bool { return d.applier.Due() }

// Apply handles the applier's next item.
func (d *GroupDriver) Apply() {
	if d.d.Err() == nil {
		d.applier.Step()
	}
}

// Hang simulates the start or the end of a state machine call that hangs. The caller must not call Apply during the
// hang.
func (d *GroupDriver) Hang(stuck bool) { d.applier.Hang(stuck) }

// applyAll handles all of the applier's queued items. A simulation has no applier goroutine, so code that waits for a
// snapshot to be restored calls applyAll instead.
func (d *GroupDriver) applyAll() {
	for d.ApplyDue() && d.d.Err() == nil {
		d.Apply()
	}
}

// ReceiveDue reports whether a snapshot chunk is ready to be handled. It is false while a local snapshot is being
// written.
func (d *GroupDriver) ReceiveDue() bool { return d.snapshots.ReceiveDue() }

// Receive handles the snapshot chunks that have arrived.
func (d *GroupDriver) Receive() { d.snapshots.Receive() }

// JobDue reports whether a snapshot waits to be written, or a background query to be run.
func (d *GroupDriver) JobDue() bool { return len(d.jobs)+len(d.queries) > 0 }

// Job writes the next pending snapshot, or runs the next query. Its state was captured when it became due.
func (d *GroupDriver) Job() {
	if len(d.jobs) == 0 {
		d.Query(0)
		return
	}
	if d.d.Err() != nil {
		return
	}
	job := d.jobs[0]
	d.jobs = d.jobs[1:]
	job()
}

// Queries returns the number of background queries that wait to be run.
func (d *GroupDriver) Queries() int { return len(d.queries) }

// Query runs the pending background query with index i, if there is one.
func (d *GroupDriver) Query(i int) {
	if i < len(d.queries) && d.d.Err() == nil {
		query := d.queries[i]
		d.queries = slices.Delete(d.queries, i, i+1)
		query()
	}
}

// Transfers returns the number of snapshots being sent.
func (d *GroupDriver) Transfers() int { return d.snapshots.Sends() }

// TransferDue reports whether a snapshot transfer has work to do, not counting retries.
func (d *GroupDriver) TransferDue() bool { return d.snapshots.SendDue() }

// Transfer advances the outgoing snapshot transfers. If retry is set, it also does the periodic retransmission. The
// caller should set retry once every TransferRetry nanoseconds.
func (d *GroupDriver) Transfer(retry bool) { d.snapshots.Send(retry) }

// Digest summarizes the replicated state for simulators. Replicas that have applied the same slots have equal digests.
type Digest struct {
	Applied  wire.Slot
	State    uint64 // the state machine's hash, or 0 if it is not a Hasher
	Sessions uint64 // hash of the session table, including cached replies and the UUID in new session IDs
	Commands uint64
}

// Digest returns the digest of the applied state.
func (d *GroupDriver) Digest() Digest {
	t := d.applier.Sessions()
	return Digest{Applied: d.g.applier.Applied(), State: d.applier.StateHash(), Sessions: t.Digest() ^ d.applier.UUID(),
		Commands: t.Commands}
}

// Ask submits a query without blocking. fn is called exactly once, either immediately or by a later step. The answer is
// valid only during that call.
func (d *GroupDriver) Ask(req []byte, mode wire.QueryMode, fn func(a *wire.Answer)) {
	d.g.requests.Ask(&request.Query{Req: append([]byte(nil), req...), To: answerFunc(fn)}, mode)
}

// Read is the asynchronous form of Group.Read, without its retries.
func (d *GroupDriver) Read(req []byte, done CommandDone) error { return d.g.requests.GoRead(req, done) }

// ReadBarrier is the asynchronous form of Group.ReadBarrier, without its retries.
func (d *GroupDriver) ReadBarrier(done CommandDone) error { return d.g.requests.GoReadBarrier(done) }

// AskAll is like Ask, but submits reqs as one block of queries.
func (d *GroupDriver) AskAll(reqs [][]byte, mode wire.QueryMode, fn func(a *wire.Answers)) {
	q := &request.Query{Count: len(reqs)}
	for _, req := range reqs {
		q.Req = wire.AppendCommand(q.Req, req)
	}
	q.To = answerFunc(func(a *wire.Answer) {
		all := q.Answers(a)
		fn(&all)
	})
	d.g.requests.Ask(q, mode)
}

type answerFunc func(a *wire.Answer)

func (f answerFunc) Answered(a *wire.Answer, _ string) { f(a) }

// Retire is the first step of Node.Close. Call it from a coroutine (see DriverConfig.Go).
func (d controls) Retire() { d.n.retire() }

// Close stops the node in the same order as Node.Close. It fails all pending requests and releases all buffers. Nothing
// is synced if the disk has failed.
func (d *Driver) Close() error {
	n := d.n
	n.stop(nil)
	var errs []error
	for _, g := range d.groups {
		errs = append(errs, g.close())
	}
	d.disk.Close()
	errs = append(errs, n.net.Close(), n.closeStores(n.Err() == nil), n.wal.Close())
	n.links.Close()
	err := errors.Join(errs...)
	n.noteStop(err)
	return err
}

func (d *GroupDriver) close() error {
	d.g.loop.Shutdown()
	d.applier.Close()
	err := d.snapshots.Close()
	for _, job := range slices.Concat(d.jobs, d.queries) {
		job()
	}
	return err
}

// ChangeMembers is the non-blocking form of Group.ChangeMembers. Unless it returns an error, a later step calls done
// exactly once.
func (d *GroupDriver) ChangeMembers(ch paxos.Change, done func(error)) error {
	return d.g.changeMembers(ch, done)
}

// Introduce tells a joining replica who the members are, as Config.JoinVia does.
func (d *GroupDriver) Introduce(members []wire.Member) { d.g.loop.Introduce(members) }

// Memberships returns the configurations known to the replica.
func (d *GroupDriver) Memberships() paxos.Memberships { return d.g.loop.Core().Memberships() }

// Tell returns the identity that the node presents to a peer in the handshake (see transport.Config.Standing). The
// node's transport must have a Life method, which returns a random ID for this run of the process.
func (d *Driver) Tell(peer wire.NodeID, asker transport.Standing) transport.Standing {
	return d.n.admission.IdentityFor(peer, asker)
}

// NeedsPeers reports whether AcceptTornTail would not end the node's recovery.
func (d controls) NeedsPeers() bool { return d.n.admission.NeedsPeers() }

// TakeCheckedReplays returns the number of groups whose replay has reached the confirmed hash since the last call.
func (d controls) TakeCheckedReplays() (n int) {
	for _, g := range d.n.groups {
		if g.applier.Replay.Passed.Swap(false) {
			n++
		}
	}
	return n
}

// AwaitsWitnesses reports whether the node runs on a copy that its peers have not confirmed yet.
func (d controls) AwaitsWitnesses() bool { return d.n.admission.Copied() }

// Asks reports whether the node started on an empty directory and is still waiting for enough peers to confirm that it
// has never voted.
func (d *Driver) Asks() bool {
	reg := d.n.admission.Registry()
	return reg != nil && reg.Unverified()
}

// Judge returns an error if the node must not exchange frames with the peer. It is the non-blocking form of
// transport.Config.Admit.
func (d *Driver) Judge(peer wire.NodeID, s transport.Standing) error {
	return d.n.admission.Check(peer, s)
}

// InquireDue reports whether Inquire has something to do.
func (d *Driver) InquireDue() bool {
	return len(d.n.admission.Wake()) > 0 || d.c.Clock() >= d.inquireAt
}

// Inquire runs one step of the goroutine that polls the peers' identities, raises the cluster's levels and compares the
// replicas' hashes. The round is ignored, because DriverConfig.Clock decides what is due.
func (d *Driver) Inquire(round int, ask func(wire.NodeID) (transport.Standing, error), part func(wire.NodeID)) {
	if d.Err() != nil {
		return
	}
	select {
	case <-d.n.admission.Wake():
	default:
	}
	wait := d.n.admission.Step(admission.Peers{Ask: ask, Disconnect: part})
	d.inquireAt = d.c.Clock() + int64(wait)
}

// Levels returns the cluster's level and state machine version, as this node has stored them.
func (d *Driver) Levels() (level, version int) {
	l := d.n.admission.Levels()
	return l.Level, l.Version
}

// VersionUnsaved returns Status.VersionUnsaved.
func (d *GroupDriver) VersionUnsaved() bool { return d.Group().snapshots.VersionUnsaved() }

// Divergent returns the number of replicas on other nodes whose hashes differ from this node's.
func (d *Driver) Divergent() int { return d.n.admission.Divergent() }
