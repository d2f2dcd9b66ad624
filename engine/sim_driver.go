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
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// driver implements inspect.Driver, which documents its exported methods.
type driver struct {
	n      *Node
	c      inspect.DriverConfig
	groups []*groupDriver
	disk   *commit.Steps
	usage  []inspect.Usage

	inquireAt     int64 // by inspect.DriverConfig.Clock
	speedInterval time.Duration
}

// groupDriver implements inspect.GroupDriver.
type groupDriver struct {
	d         *driver
	g         *Group
	applier   *apply.Steps
	jobs      []func() // pending snapshot writes
	queries   []func() // pending background queries
	snapshots *snapshotter.Steps
	usage     [usedKinds]inspect.Usage
	woken     bool // the loop has asked its scheduler for an iteration
	contacts  int  // value of paxos.Replica.Contacts when the limits in d.usage were last computed
}

func init() {
	inspect.NewDriver = func(config, limits any, c inspect.DriverConfig) (inspect.Driver, error) {
		d, err := newDriver(config.(Config), limits.(Limits), c)
		if err != nil {
			return nil, err
		}
		return d, nil
	}
}

func newDriver(c Config, limits Limits, dc inspect.DriverConfig) (*driver, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	given := c
	c = c.withDefaults()
	d := &driver{c: dc, speedInterval: dc.SpeedInterval}
	d.n = newNode(c, limits, d)
	d.n.gate.Adapt(dc.BatchInterval)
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
		g := &groupDriver{d: d}
		d.groups = append(d.groups, g)
	}
	cores, err := n.recover()
	if err != nil {
		rejoin := n.rejoinsAfter(err)
		n.abandon()
		if rejoin {
			return newDriver(n.rejoinConfig(given, err), limits, dc)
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
func (d *groupDriver) attach(g *Group) func(paxos.Event) {
	d.g, d.snapshots = g, g.snapshots.Steps()
	d.applier = g.applier.Steps(func(c paxos.Chosen) { d.d.c.Chosen(g.id, c.Slot, c.Ballot, c.Value) })
	return func(e paxos.Event) { d.d.c.Event(g.id, e) }
}

func (d *driver) Err() error { return d.n.Err() }

func (d *driver) Groups() (all []inspect.GroupDriver) {
	for _, g := range d.groups {
		all = append(all, g)
	}
	return all
}

func (d *driver) Verdict() wal.Verdict { return d.n.wal.Verdict() }

func (d *driver) WriteDue() bool { return d.disk.WriteDue() }

func (d *driver) SyncDue() bool { return d.disk.SyncDue() }

func (d *driver) Write() {
	if d.Err() == nil {
		d.step(d.disk.Write())
	}
}

func (d *driver) Sync() {
	if d.Err() == nil {
		d.step(d.disk.Sync())
	}
}

// step fails the node if a syncer step returned an error.
func (d *driver) step(err error) {
	if err != nil {
		d.n.fail(err)
	}
}

func (d *driver) Flush() {
	if d.Err() == nil {
		_ = d.n.wal.Flush() // the log remembers the error and returns it from later calls
	}
}

func (d *driver) Connect(reply func(*wire.Buffer) bool) (send func(*wire.Buffer)) {
	port := d.n.server.Open(trustedConn(reply))
	port.OwnReader = d.runsInline()
	return port.Frame
}

// runsInline reports whether inspect.DriverConfig.Inline is set. d may be nil.
func (d *driver) runsInline() bool { return d != nil && d.c.Inline != nil }

func (d *groupDriver) Group() any { return d.g }

func (d *driver) Watch() {
	if d.Err() == nil {
		d.n.monitor.Tick()
		d.n.speed.StepIfDue()
		d.n.time.Step()
	}
}

func (d *driver) ReportCapacity(bytes int64) {
	if d.Err() == nil {
		d.n.headroom.Simulate(bytes)
	}
}

func (d *groupDriver) Status() paxos.Status {
	if d.d.n.down() { // the syncer still sends messages after the core has been closed
		return d.g.loop.Status()
	}
	return d.g.loop.Core().Status()
}

func (d *groupDriver) Turn(tick bool) {
	d.Step(tick)
	d.Flush()
}

func (d *groupDriver) Step(tick bool) {
	if d.d.Err() == nil {
		d.woken = false
		d.g.loop.Iterate(tick)
	}
}

func (d *groupDriver) FlushDue() bool { return d.g.loop.FlushDue() }

func (d *groupDriver) Flush() {
	if d.d.Err() == nil {
		d.g.loop.Flush()
	}
}

func (d *groupDriver) TickDue() bool { return d.g.loop.TickDue() }

func (d *groupDriver) Rests() bool { return d.g.loop.Quiescent() }

func (d *groupDriver) HandOver(to wire.NodeID) {
	d.g.loop.Transfer(to, func(error) {})
}

func (d *groupDriver) Degrade(to wire.NodeID) { d.g.loop.HandOver(to, "it is told that it is slow") }

func (d *groupDriver) Verdict() string { return d.g.loop.Verdict().String() }

func (d *driver) Gone(id wire.NodeID) { d.n.monitor.PeerGone(id) }

func (d *groupDriver) Lease() paxos.Lease { return d.g.loop.Lease().Load() }

func (d *groupDriver) LeaseReads() uint64 { return d.g.applier.Count.LeaseReads.Load() }

func (d *groupDriver) TurnDue() bool { return d.woken && d.g.loop.Due() }

func (d *groupDriver) Overlooked() bool { return d.g.loop.Overlooked() }

func (d *groupDriver) Deadline() (nanos int64, ok bool) { return d.g.loop.BatchDeadline() }

func (d *groupDriver) ApplyDue() bool { return d.applier.Due() }

func (d *groupDriver) Apply() {
	if d.d.Err() == nil {
		d.applier.Step()
	}
}

func (d *groupDriver) Hang(stuck bool) { d.applier.Hang(stuck) }

// applyAll handles all of the applier's queued items. A simulation has no applier goroutine, so code that waits for a
// snapshot to be restored calls applyAll instead.
func (d *groupDriver) applyAll() {
	for d.ApplyDue() && d.d.Err() == nil {
		d.Apply()
	}
}

func (d *groupDriver) ReceiveDue() bool { return d.snapshots.ReceiveDue() }

func (d *groupDriver) Receive() { d.snapshots.Receive() }

func (d *groupDriver) JobDue() bool { return len(d.jobs)+len(d.queries) > 0 }

func (d *groupDriver) Job() {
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

func (d *groupDriver) Queries() int { return len(d.queries) }

func (d *groupDriver) Query(i int) {
	if i < len(d.queries) && d.d.Err() == nil {
		query := d.queries[i]
		d.queries = slices.Delete(d.queries, i, i+1)
		query()
	}
}

func (d *groupDriver) Transfers() int { return d.snapshots.Sends() }

func (d *groupDriver) TransferDue() bool { return d.snapshots.SendDue() }

func (d *groupDriver) Transfer(retry bool) { d.snapshots.Send(retry) }

func (d *groupDriver) Digest() inspect.Digest {
	t := d.applier.Sessions()
	return inspect.Digest{Applied: d.g.applier.Applied(), State: d.applier.StateHash(), Sessions: t.Digest() ^ d.applier.UUID(),
		Commands: t.Commands}
}

func (d *groupDriver) Ask(req []byte, mode wire.QueryMode, fn func(a *wire.Answer)) {
	d.g.requests.Ask(&request.Query{Req: append([]byte(nil), req...), To: answerFunc(fn)}, mode)
}

func (d *groupDriver) Read(req []byte, done CommandDone) error { return d.g.requests.GoRead(req, done) }

func (d *groupDriver) ReadBarrier(done CommandDone) error { return d.g.requests.GoReadBarrier(done) }

func (d *groupDriver) AskAll(reqs [][]byte, mode wire.QueryMode, fn func(a *wire.Answers)) {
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

func (d *driver) Retire() { d.n.retire() }

func (d *driver) Close() error {
	n := d.n
	n.stop(nil)
	n.admission.EndCatchUps()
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

func (d *groupDriver) close() error {
	d.g.loop.Shutdown()
	d.applier.Close()
	err := d.snapshots.Close()
	for _, job := range slices.Concat(d.jobs, d.queries) {
		job()
	}
	return err
}

func (d *groupDriver) ChangeMembers(ch paxos.Change, done func(error)) error {
	return d.g.changeMembers(ch, done)
}

func (d *groupDriver) Introduce(members []wire.Member) { d.g.loop.Introduce(members) }

func (d *groupDriver) Memberships() paxos.Memberships { return d.g.loop.Core().Memberships() }

func (d *driver) Tell(peer wire.NodeID, asker transport.Standing) transport.Standing {
	return d.n.admission.IdentityFor(peer, asker)
}

func (d *driver) NeedsPeers() bool { return d.n.admission.NeedsPeers() }

func (d *driver) TakeCheckedReplays() (n int) {
	for _, g := range d.n.groups {
		if g.applier.Replay.Passed.Swap(false) {
			n++
		}
	}
	return n
}

func (d *driver) AwaitsWitnesses() bool { return d.n.admission.Copied() }

func (d *driver) Asks() bool {
	reg := d.n.admission.Registry()
	return reg != nil && reg.Unverified()
}

func (d *driver) Judge(peer wire.NodeID, s transport.Standing) error {
	return d.n.admission.Check(peer, s)
}

func (d *driver) InquireDue() bool {
	return len(d.n.admission.Wake()) > 0 || d.c.Clock() >= d.inquireAt
}

func (d *driver) Inquire(round int, ask func(wire.NodeID) (transport.Standing, error), part func(wire.NodeID)) {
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

func (d *driver) Levels() (level, version int) {
	l := d.n.admission.Levels()
	return l.Level, l.Version
}

func (d *groupDriver) VersionUnsaved() bool { return d.g.snapshots.VersionUnsaved() }

func (d *driver) Divergent() int { return d.n.admission.Divergent() }
