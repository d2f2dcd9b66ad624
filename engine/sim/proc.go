package sim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/inspect"
	"github.com/paxbench/paxbench/engine/internal/lease"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	loop "github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	levelOf "github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

const clusterID = wire.ClusterID(4711)

// proc is a simulated node: a disk, and the process that currently runs on it, if any.
type proc struct {
	w    *world
	id   wire.NodeID
	addr string // current address
	disk *disk
	rate float64 // clock speed relative to virtual time
	skew int64   // wall-clock offset in nanoseconds; a fault can make it jump

	origin int64 // monotonic clock offset in nanoseconds

	runID   int // incremented when the process starts or exits, to invalidate its scheduled events
	d       inspect.Driver
	reps    []*replica // indexed by group ID - 1
	fs      *diskFS
	port    *port
	handler func(from wire.NodeID, f *wire.Buffer)
	due     [stages]bool // for each node-wide stage, whether its next step is already scheduled
	tasks   []*task
	running *task // the task that was last continued

	history     nodeHistory
	earlier     []earlierDir // snapshots of the volume that have yet to return
	volume      *earlierDir  // the node's volume while it runs without it, or nil
	retiredRun  int          // the runID of the last process that was told to stop
	restarts    int          // see retryUnattended
	unaided     bool         // it must recover by itself
	refusal     error        // why the process has last refused a peer, or nil
	disowned    bool         // a peer knows another directory of the node, or has another UUID and was refused
	refusedUUID bool         // the process has refused a peer that has data and another, confirmed UUID
	rollback    rollback
	outOfReach  nodeSet // see noteOutages
	hindered    nodeSet // likewise
	startedAt   int64   // by wallClock
	afterWrite  func()  // a fault that waits for the process's next write to its log, or nil

	pausedUntil      int64
	stalledUntil     int64 // the disk completes no operation before this time
	hungUntil        int64 // calls to the state machines hang until this time
	clientsCutUntil  int64 // clients cannot reach the node before this time
	slow             time.Duration
	awaitsPeers      bool // the node started empty and is waiting for peers to confirm that it has never voted
	lost             bool // the node stays down, or its disk stays stalled, until the schedule ends
	acceptTorn       bool // whether the next start sets Config.AcceptTornTail
	mistakeAfter     int  // history.losses when vouchByMistake last acted
	rejoin           bool // whether the next start sets Config.Rejoin, because the log is lost or corrupt
	bootstraps       bool // whether the next start sets Config.Bootstrap, because the directory was wiped
	staysDown        bool // the node refused to start, and the operator will not make it rejoin
	lossState        lossState
	build            int   // see levels.go
	newestBuild      int   // the newest build that the node has ever run
	reachedWhenAdded int   // world.reached when the node's addition to group 1 was complete
	lastRelease      bool  // the node stands for a build of the last release
	duplicate        bool  // the process runs on a copy of the node's directory, at another address
	foreign          bool  // the process has this node's ID but belongs to another cluster
	copy             *proc // a second process that runs on a copy of this node's directory, or nil
}

// recheck is how often postponed work polls for the end of a process pause or disk stall. Polling is needed because
// those faults can be cancelled early.
const recheck = 20 * time.Millisecond

// stage identifies one of the goroutines of a real node. The simulator runs each as a series of steps.
type stage int

const (
	stageTurn stage = iota
	stageWrite
	stageSync
	stageApply
	stageReceive
	stageJob
	stageTransfer
	stageDeadline
	stageOutput
	stageTask
	stageQuery
	stages
	stageTick // a clock tick, which has no goroutine of its own
)

var stageNames = [stages]string{"turn", "write", "sync", "apply", "receive", "snapshot job", "transfer", "batch delay",
	"output", "goroutine", "query"}

func newProc(w *world, id wire.NodeID) *proc {
	return &proc{
		w: w, id: id, addr: initialAddr(id), disk: newDisk(w, id), rate: 1 + clockRate/1e6*(2*w.rng.Float64()-1),
		skew: w.rng.Int64N(int64(time.Hour)), origin: w.rng.Int64N(int64(time.Hour)),
		build: w.build, newestBuild: w.build,
	}
}

// clockRate is the maximum clock drift of a node, in parts per million.
const clockRate = 50_000

// drift returns the clock drift that a lease of the given length must allow for.
func drift(span time.Duration) time.Duration {
	return time.Duration(lease.Drift(int64(span), clockRate))
}

// clock returns the node's monotonic time.
func (p *proc) clock() int64 { return p.origin + int64(float64(p.w.now)*p.rate) }

// wallClock returns the node's time of day, which may jump.
func (p *proc) wallClock() int64 { return p.skew + int64(float64(p.w.now)*p.rate) }

// uptime returns how long the process believes that it has run.
func (p *proc) uptime() time.Duration { return time.Duration(p.wallClock() - p.startedAt) }

func (p *proc) config(bootstrap bool) engine.Config {
	k := &p.w.k
	members, join := p.peers()
	unattended := k.unattended && !p.disk.copied
	if unattended && (join || len(members) > 1) {
		bootstrap = false
	}
	return engine.Config{
		Node: p.id, Cluster: clusterID, Members: members, Join: join, Dir: p.disk.root, Bootstrap: bootstrap,
		NewStateMachine: func(g wire.GroupID) engine.StateMachine {
			return p.newMachine(g)
		},
		Transport: p.port, FS: p.fs, SnapshotFS: snapFS{p.fs}, SegmentBytes: k.SegmentBytes,
		Tick: k.Tick, HeartbeatTicks: k.HeartbeatTicks, ElectionTicks: k.ElectionTicks,
		Seed: p.w.o.Seed + uint64(p.runID)<<32 + 1,
		Mode: k.Mode, Backoff: k.Backoff, Learn: k.Learn, Quorums: k.Quorums, Auxiliary: k.Auxiliary, Lease: k.Lease,
		LeaseDrift: drift(k.Lease), Groups: k.Groups, Fsync: k.Fsync, Window: k.Window, BatchBytes: k.BatchBytes,
		BatchDelay: k.BatchDelay, BatchInterval: k.fixedInterval, Compress: k.Compress, QueueBytes: k.QueueBytes,
		SnapshotBytes: k.SnapshotBytes, RetainBytes: k.RetainBytes, AcceptTornTail: p.acceptTorn && !p.rejoin,
		Rejoin: p.rejoin, Unattended: unattended, StrictTornTail: k.strict, StretchLog: p.w.o.Seed%3 == 0,
		StateMachineVersion: p.build, HoldUpgrade: p.holdsUpgrade(), Logger: p.logger(),
		KeepSlowLeader: !p.w.comparesSpeeds(),
	}
}

// newMachine returns an empty state machine for group g.
func (p *proc) newMachine(g wire.GroupID) engine.StateMachine {
	r := p.reps[g-1]
	r.state = kv.New()
	base := &observed{KV: r.state, r: r, versioned: p.w.k.Versions}
	var sm machine = base
	if p.w.usesTime() {
		sm = &clocked{observed: base}
	}
	if !p.onDisk() {
		return sm
	}
	s := &store{machine: sm, fs: p.fs, g: g, lazy: p.id%2 == 0}
	if c, ok := sm.(engine.Clocked); ok {
		return struct {
			*store
			engine.Clocked
		}{s, c}
	}
	return s
}

// start starts a process on the node. The process may crash during startup or refuse to start.
func (p *proc) start(bootstrap bool) {
	w := p.w
	bootstrap = bootstrap || p.bootstraps
	p.runID++
	p.history.starts++
	w.lastStart = w.now
	p.startedAt = p.wallClock()
	p.afterWrite = nil
	p.refusal = nil
	p.disowned = false
	p.refusedUUID = false
	p.outOfReach = 0
	p.hindered = 0
	p.due = [stages]bool{}
	p.lossState.recovering = 0
	p.resume()
	p.pickBuild()
	p.vouchByMistake()
	p.reps = p.newReplicas()
	p.disk.injected, p.disk.held = false, false
	p.fs = &diskFS{FS: p.disk.mem, d: p.disk}
	p.port = &port{p: p}
	if bootstrap {
		must(p.disk.mem.MkdirAll(p.disk.snap))
	}
	p.disk.mem.SetHook(p.disk.hook)
	p.disk.mem.CrashAt(p.disk.armed)
	w.note(p.id, 0, "start", uint64(p.runID), uint64(p.disk.armed), 0)
	d, err := inspect.NewDriver(p.config(bootstrap), p.w.k.Limits, p.driverConfig())
	if err != nil {
		p.notStarted(err)
		return
	}
	p.d = d
	for i, r := range p.reps {
		r.d = d.Groups()[i]
	}
	if d.Verdict().Torn {
		w.counts["torn tails"]++
	}
	p.checkTail(d.Verdict())
	st := p.reps[0].d.Status()
	verdict := remedy.ParseVerdict(p.reps[0].d.Verdict())
	p.lossState.waitsForAll = verdict == remedy.UnfinishedWrite || verdict == remedy.Moved
	damaged := st.Suspect != "" && !st.TornTail
	if damaged && p.lossState.garbled && !p.lossState.mayLackData() { // a start that crashed may have cut the tail off
		p.lossState.tornByPower = true
	}
	p.rejoin, p.bootstraps, p.acceptTorn, p.lossState.lostPower, p.lossState.garbled = false, false, false, false, false
	p.checkRecovered()
	p.findWitnesses()
	p.watchStatus()
	for _, r := range p.reps {
		r.checkApplied()
		if w.k.Jobs {
			p.spawn(r.lead)
		}
	}
	w.step(w.between(0, w.k.Tick), action{p: p, s: stageTick, runID: p.runID})
	if w.k.AnyOrder && p.joined() {
		p.after(w.between(0, 20*time.Millisecond), p.introduce)
	}
	if w.k.Fsync.Mode == wal.Interval {
		p.after(w.between(0, w.k.Fsync.Every), p.flush)
	}
	p.pollPeers()
	p.poke()
}

func (p *proc) driverConfig() inspect.DriverConfig {
	w := p.w
	var inline func(wire.GroupID)
	if w.k.Inline && !p.duplicate {
		inline = p.runInline
	}
	config := inspect.DriverConfig{
		Now:   p.wallClock,
		Clock: p.clock,
		Salt:  w.rng.Uint64,
		Go:    p.spawn, Wait: p.wait,
		Core: func(c *paxos.Config) {
			c.HoleTicks = w.k.HoleTicks
			c.Alpha = w.k.Alpha
			c.RetransmitTicks, c.StallTicks, c.PromiseBytes, c.ApplyLagMax = w.k.RetransmitTicks, w.k.StallTicks,
				w.k.PromiseBytes, w.k.ApplyLagMax
			c.SuspectTicks, c.SilenceTicks = w.k.Suspect, w.k.SilenceTicks
			c.Prefer, c.HangTicks = w.preferred(), w.k.hangTicks()
			if p.auxiliary() {
				// An auxiliary node cannot discard any vote while a main node is permanently down, so give its log
				// plenty of space. The tests of package paxos cover a full log.
				c.LogBytesMax = 1 << 30
			}
			c.AheadBytesMax, c.PromiseTotalMax = w.k.AheadBytes, w.k.PromiseTotal
		},
		FirstSegment: w.k.FirstSegment, HashInterval: hashInterval, Inline: inline,
		Event:  p.event,
		Chosen: func(g wire.GroupID, s wire.Slot, b wire.Ballot, v wire.Batch) { w.oracles[g-1].delivered(p, s, b, v) },
	}
	if w.linksOutrunClients() { // padded reports at this pace would overfill a narrower link
		config.SpeedInterval = 2 * w.k.Tick // faults last too briefly for the default
	}
	if p.lastRelease {
		config.FirstLevel = levelOf.Lowest
	}
	config.BatchInterval = w.k.cpuInterval
	return config
}

// runInline runs a group's loop on the goroutine of a connection. A worker that is busy keeps the iteration for itself.
func (p *proc) runInline(g wire.GroupID) {
	if r := p.reps[g-1]; p.pausedUntil <= p.w.now && !r.d.FlushDue() && !p.w.chance(4) {
		p.w.counts["inline iterations"]++
		p.w.note(p.id, g, "inline turn", uint64(r.applied), 0, 0)
		r.turn(false)
		r.d.Flush()
	}
}

// comparesSpeeds reports whether slow leaders hand over in this schedule. The reports make a schedule much longer.
func (w *world) comparesSpeeds() bool { return w.k.Mode == paxos.ModeMulti && w.o.Seed%5 == 3 }

// preferred returns the preferred leader of all groups, or 0 if there is none.
func (w *world) preferred() wire.NodeID {
	if id := w.k.IDs[0]; w.o.Seed%8 == 1 && w.k.Mode == paxos.ModeMulti && !w.auxiliary(id) {
		return id
	}
	return 0
}

// resume ends the faults that pause or slow down the process.
func (p *proc) resume() { p.pausedUntil, p.stalledUntil, p.hungUntil, p.slow = 0, 0, 0, 0 }

// notStarted handles an error from NewDriver. It reports a violation if no injected fault explains the error, and
// otherwise schedules a restart.
func (p *proc) notStarted(err error) {
	p.fs.dead, p.port.dead = true, true
	switch {
	case errors.Is(err, memfs.ErrCrashed):
		p.w.counts["crashes while starting"]++
		p.powerLoss()
	case p.disk.injected || p.disk.held:
		p.disk.mem.Reboot()
	case p.bootstraps && !p.w.k.unattended && errors.Is(err, wal.ErrHistory): // an interrupted start has already created the log
		p.bootstraps = false
		p.disk.mem.Reboot()
	default:
		p.refused(err)
	}
	p.restartLater()
}

// restartLater restarts the node after a random delay.
func (p *proc) restartLater() { p.restartWithin(600 * time.Millisecond) }

func (p *proc) restartWithin(most time.Duration) {
	p.after(p.w.between(time.Millisecond, most), func() {
		if p.d == nil && !p.staysDown && !p.lost {
			p.disk.armed = 0
			p.upgrade()
			p.start(false)
		}
	})
}

// tick delivers a clock tick to all groups of the node. As with time.Ticker, a paused process gets only one tick when
// it resumes, however many it missed.
func (p *proc) tick(runID int) {
	w := p.w
	if p.runID != runID || p.d == nil {
		return
	}
	if p.pausedUntil > w.now {
		w.step(min(time.Duration(p.pausedUntil-w.now), recheck), action{p: p, s: stageTick, runID: runID})
		return
	}
	w.note(p.id, 0, "tick", 0, 0, 0)
	p.d.Watch()
	p.reportCapacity()
	for _, r := range p.reps {
		if r.d.Rests() {
			w.counts["ticks of resting groups left out"]++
			w.nemesis.soon(10)
		}
		if r.d.TickDue() {
			r.turn(true)
		}
	}
	w.step(time.Duration(float64(w.k.Tick)/p.rate), action{p: p, s: stageTick, runID: runID})
	p.poke()
}

// flush runs the periodic background sync of the fsync policy "interval".
func (p *proc) flush() {
	w := p.w
	if p.d == nil {
		return
	}
	if p.pausedUntil <= w.now && p.stalledUntil <= w.now {
		w.note(p.id, 0, "flush", 0, 0, 0)
		p.d.Flush()
	}
	p.after(w.k.Fsync.Every, p.flush)
	p.poke()
}

// poke must be called after anything happens to the node. It handles a crash or fatal error, and otherwise schedules a
// step for each stage that has work to do.
func (p *proc) poke() {
	if p.schedule() {
		for _, r := range p.reps {
			r.checkBounds()
		}
	}
}

// pokeGroup schedules the node's pending work like poke, but checks the queue limits of group g only. Use it after an
// event that affects only that group.
func (p *proc) pokeGroup(g wire.GroupID) {
	if p.schedule() && g != 0 && int(g) <= len(p.reps) {
		p.reps[g-1].checkBounds()
	}
}

// schedule schedules the node's pending work. Unlike poke, it does not check the queue limits. It reports whether the
// process is still running.
func (p *proc) schedule() bool {
	d := p.d
	if d == nil {
		return false
	}
	if p.disk.armed > 0 && p.disk.mem.Ops() >= p.disk.armed || errors.Is(d.Err(), memfs.ErrCrashed) {
		p.w.injected("crashes inside a file operation")
		p.w.note(p.id, 0, "crash in file op", uint64(p.disk.armed), 0, 0)
		p.kill()
		p.powerLoss()
		p.restartLater()
		return false
	}
	if err := d.Err(); err != nil {
		p.failed(err)
		return false
	}
	k := &p.w.k
	if !p.due[stageWrite] && d.WriteDue() {
		p.arm(nil, stageWrite, k.Turn)
	}
	if !p.due[stageSync] && d.SyncDue() {
		p.arm(nil, stageSync, k.Sync)
	}
	if !p.due[stageTask] && slices.ContainsFunc(p.tasks, p.taskDue) {
		p.arm(nil, stageTask, k.Turn)
	}
	for _, r := range p.reps {
		r.poke()
	}
	return true
}

// arm schedules the next step of stage s after a random delay. The step belongs to replica r, or to the node as a whole
// if r is nil.
func (p *proc) arm(r *replica, s stage, most time.Duration) {
	if r != nil {
		r.due[s] = true
	} else {
		p.due[s] = true
	}
	d := p.w.between(most/8, most) + p.slow
	if !p.w.net.calm && p.w.chance(50) {
		d *= 8
	}
	p.w.step(d, action{p: p, r: r, s: s, runID: p.runID})
}

// step runs the scheduled unit of work a. It postpones the work if the process is paused, or if the work needs the disk
// and the disk is stalled.
func (p *proc) step(a action) {
	w, s := p.w, a.s
	if s == stageTick {
		p.tick(a.runID)
		return
	}
	if p.runID != a.runID || p.d == nil {
		return
	}
	hungUntil := int64(0)
	if s == stageApply || s == stageReceive { // these stages call the state machine
		hungUntil = p.hungUntil
		a.r.d.Hang(hungUntil > w.now)
	}
	if wait := max(p.pausedUntil, p.waitDisk(s), hungUntil) - w.now; wait > 0 {
		w.step(min(time.Duration(wait), recheck), a)
		return
	}
	if a.r != nil {
		w.note(p.id, a.r.o.g, stageNames[s], uint64(a.r.applied), 0, 0)
		a.r.due[s] = false
		a.r.step(s)
		p.pokeGroup(a.r.o.g)
		return
	}
	w.note(p.id, 0, stageNames[s], 0, 0, 0)
	p.due[s] = false
	switch s {
	case stageWrite:
		p.d.Write()
		if fault := p.afterWrite; fault != nil && p.disk.spansSectors && p.d.Err() == nil {
			fault()
		}
	case stageSync:
		p.d.Sync()
	default:
		for i := w.rng.IntN(4); i >= 0 && p.runTask(); i-- {
		}
	}
	p.schedule() // the next step of a group checks its queue limits
}

// waitDisk returns the time until which a stalled disk blocks stage s.
func (p *proc) waitDisk(s stage) int64 {
	if s == stageSync || s == stageJob || s == stageReceive {
		return p.stalledUntil
	}
	return 0
}

// event traces and counts an event from the Paxos core.
func (p *proc) event(g wire.GroupID, e paxos.Event) {
	c := p.w.counts
	p.w.add(entry{node: p.id, group: g, what: e.Kind.String(), core: true, a: uint64(e.Slot), b: uint64(e.Ballot),
		c: uint64(e.Holes)<<32 | uint64(e.Reproposed)})
	switch e.Kind {
	case paxos.EventLeading:
		c["leaders"]++
		if e.Holes > 0 {
			c["leaders with gaps"]++
		}
		c["votes proposed again"] += e.Reproposed
		p.w.checkNoOlderLease(p, p.w.oracles[g-1], e.Ballot)
		p.w.oracles[g-1].checkElected(p, e.Ballot, e.Slot)
		p.w.countAuxiliaryVotes(g)
	case paxos.EventProbing:
		if p.w.oracles[g-1].boundByGrant(p) {
			p.w.fail("S12", p.id, 0, "starts an election, but its grant for a lease has not expired")
		}
	case paxos.EventLost:
		if strings.Contains(e.Reason, "transferring leadership") {
			p.w.injected("leadership transfers")
		}
	case paxos.EventPeerBehind:
		p.w.nemesis.soon(2)
	case paxos.EventEngaged:
		c["auxiliaries engaged"]++
	case paxos.EventReleased:
		c["auxiliaries released"]++
	case paxos.EventForgot:
		c["votes forgotten by auxiliaries"]++
	case paxos.EventHandedOver:
		cause, _, _ := strings.Cut(e.Reason, ":")
		c["handovers because "+cause]++
	case paxos.EventDiskStall:
		c["disk stalls noticed"]++
	case paxos.EventDuel:
		c["duels"]++
	case paxos.EventDisplaced:
		c["batches displaced"]++
	case paxos.EventCollision:
		c["collisions"]++
	case paxos.EventFinishing:
		if p.w.k.Mode == paxos.ModeFast {
			c["slots settled"]++ // in fast mode, the coordinator ran phase 1 for one slot
		} else {
			c["slots of others finished"]++
		}
	default:
		p.onRecoveryEvent(g, &e)
	}
}

// storeFailed reports whether err is the transient error that was injected into a store, for which it is fatal (F15).
func (p *proc) storeFailed(err error) bool {
	return p.onDisk() && p.disk.held && errors.Is(err, errFiles)
}

// failed terminates a process whose node has reported a fatal error, as the real server does.
func (p *proc) failed(err error) {
	if p.storeFailed(err) {
		p.w.counts["nodes stopped by their store"]++
	} else if p.lossState.lostData && errors.Is(err, loop.ErrReplay) {
		p.w.counts["logs decayed during their replay"]++
	} else if p.leftBehind() && strings.Contains(err.Error(), "this build supports") {
		p.w.counts["former members stopped by a version"]++
	} else if p.build < p.newestBuild && strings.Contains(err.Error(), "this build supports") {
		// It was rolled back just after it had shown its support, and finds the entry before a peer refuses it.
		p.w.counts["rolled-back builds stopped by a version"]++
	} else if errors.Is(err, engine.ErrSecondCluster) && p.reps[0].rolledBackToAlone() && p.w.votersChanged {
		p.w.leavePromises(rollbacksToAlone) // a member has stopped it before its election
	} else if !p.disk.injected {
		p.w.fail("BUG", p.id, 0, "the node failed without a fault: %v", err)
	}
	p.w.note(p.id, 0, "failed", 0, 0, 0)
	p.kill()
	if p.w.chance(2) {
		p.powerLoss()
	} else {
		p.disk.mem.Reboot()
	}
	p.restartLater()
}

// kill terminates the process immediately. Nothing that it does afterwards reaches the network or the disk.
func (p *proc) kill() {
	p.fs.dead, p.port.dead = true, true
	p.runID++
	d := p.d
	p.d, p.handler = nil, nil
	_ = p.close(d) // errors are expected because the disk is detached
	p.announceExit()
}

// announceExit notifies a random subset of the peers that p has exited, each after a random delay.
func (p *proc) announceExit() {
	for _, q := range p.w.procs {
		if q != p && p.w.chance(2) {
			p.w.after(p.w.between(0, 20*time.Millisecond), func() { q.notifyDown(p.id) })
		}
	}
}

// notifyDown reports to p that a peer is down. The report may be false.
func (p *proc) notifyDown(gone wire.NodeID) {
	if p.d != nil {
		p.w.counts["peers seen gone"]++
		p.d.Gone(gone)
		p.poke()
	}
}

// crash kills the process. If power is true, the machine also loses power.
func (p *proc) crash(power bool) {
	p.w.injected("crashes")
	p.w.note(p.id, 0, "crash", 0, 0, 0)
	if p.d != nil {
		p.kill()
	}
	if power {
		p.powerLoss()
	} else {
		p.disk.mem.Reboot()
	}
}

// stop shuts the process down cleanly. Pending replies are still delivered.
func (p *proc) stop() {
	p.w.note(p.id, 0, "stop", 0, 0, 0)
	p.w.injected("orderly stops")
	p.disk.held = false
	err := p.close(p.d)
	p.disk.unsynced = false
	p.fs.dead, p.port.dead = true, true
	p.runID++
	p.d, p.handler = nil, nil
	p.announceExit()
	injected := p.disk.injected           // a background sync may have failed unnoticed
	if errors.Is(err, memfs.ErrCrashed) { // a store's last commit can arm a crash
		p.powerLoss()
		return
	}
	p.disk.mem.Reboot()
	if err != nil && !injected && !p.storeFailed(err) {
		p.w.fail("S15", p.id, 0, "does not close: %v", err)
	}
}

// discard releases the process's resources at the end of a schedule.
func (p *proc) discard() {
	if p.d != nil {
		p.fs.dead, p.port.dead = true, true
		d := p.d
		p.d = nil
		_ = p.close(d) // errors are expected because the disk is detached
	}
}

// checkRecovered checks that a restart lost no durable data. It copies the disk, drops the unsynced data from the copy,
// and reads the log that remains. It then compares that log with the records that were seen to be synced before the
// restart.
func (p *proc) checkRecovered() {
	d := p.disk
	image := d.mem.Clone()
	image.PowerLoss(memfs.LoseAll, 0)
	was := d.known
	d.known = p.w.newDurable()
	for i, o := range p.w.oracles {
		d.known[i].snap = max(o.snapshotIn(image, d), d.storeIn(image, o.g))
	}
	_, err := wal.InspectFS(image, d.wal, func(e *wal.Entry) error {
		if r, ok := witness(e.Record.Frame.Bytes()); ok {
			p.w.oracles[r.group-1].remember(d, &r)
		}
		return nil
	})
	if err != nil {
		p.w.fail("S15", p.id, 0, "the synced part of the log is unreadable after the start: %v", err)
	}
	for i, o := range p.w.oracles {
		o.checkRestart(p, &was[i])
	}
	p.lossState.newLoss = false
	d.unsynced = false
	if p.lossState.recovering == 0 && !p.lossState.unaware {
		p.lossState.lostData = false // The damaged data was not needed or has been rewritten, so nothing is missing.
	}
}

// after calls fn after d, unless the process has ended or started in the meantime.
func (p *proc) after(d time.Duration, fn func()) {
	runID := p.runID
	p.w.after(d, func() {
		if p.runID == runID {
			fn()
		}
	})
}

// clearFaults ends the faults that are armed on the disk, and lets clients reach the process again.
func (p *proc) clearFaults() {
	p.disk.clearFaults()
	p.clientsCutUntil = 0
	p.disk.mem.CrashAt(0)
}
