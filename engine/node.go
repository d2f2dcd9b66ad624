package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	stdatomic "sync/atomic"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/clock"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/cpulimit"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/forward"
	"github.com/paxbench/paxbench/engine/internal/handover"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/recovery"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/sched"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Node is one process of a cluster. It owns the write-ahead log, the transport and the groups. Create a Node with Open
// and stop it with Close. It is safe for concurrent use.
type Node struct {
	c        Config
	log      *slog.Logger
	wal      *wal.Log
	net      transport.Transport
	tcp      *transport.TCP // nil with a custom transport, which serves no clients
	links    *flow.Links    // flow control on top of net
	groups   []*Group       // indexed by group ID - 1
	syncer   *commit.Syncer
	server   *server.Server
	relay    *forward.Relay
	welcomes [8]atomic.Pointer[encodedWelcome] // the latest answers to Hello, by leader
	started  time.Time
	fsync    *histogram
	driver   *Driver // set only in a simulation
	limits   Limits

	nodeBudget
	storeMemory upkeep.StoreMemory

	scheduler *sched.Scheduler // runs the loops; nil in a simulation
	loopsDone chan struct{}    // closed when the loops have shut down
	pool      sched.Pool       // runs the appliers and the snapshot receivers
	busy      replica.Load
	gate      pacing.Gate // keeps the batch interval
	cpu       cpulimit.Watch

	admission *admission.Controller // decides whether the node votes, and which peers it listens to

	monitor  monitor
	speed    speedWatch
	headroom headroomWatch
	routine  slog.Level // log level for leader changes

	waiting       waiting
	fileFacts     fileFacts
	repairs       *recovery.Repairs
	joining       atomic.Error // why Config.JoinVia has not made the node a member yet, or nil
	joiners       joiners
	certificate   certificateWatch
	writing       aligned.Int64 // nanotime at which the current log write began, or 0
	syncedAt      aligned.Int64 // nanotime at which the last write and sync ended
	logTimes      logTimes
	perCommand    commandStages
	syncNanos     aligned.Int64   // duration of the last write and sync; 0 if the fsync policy doesn't wait for syncs
	snapshotting  atomic.Int32    // snapshots being written
	snapshotsSent stdatomic.Int32 // snapshots being sent
	invalid       aligned.Uint64  // peer frames that were malformed or misaddressed
	fewer         atomic.Bool     // set after logging, once, that a peer has more groups than this node

	// stopping is closed when the node fails or Close is called. stopped is closed when shutdown is complete.
	stopping     chan struct{}
	stopped      chan struct{}
	closeTimeout time.Duration  // the closeTimeout constant, unless a test overrides it
	background   sync.WaitGroup // background goroutines; none is added once noNewWork is set

	err   atomic.Error // the fatal error that stopped the node, or nil; set under mu
	addrs addressBook

	stoppedCleanly bool // see recovery.Loader.StoppedCleanly
	moved          bool // see recovery.Loader.Moved

	mu        sync.Mutex
	isDown    bool  // the stopping channel has been closed
	noNewWork bool  // shutdown has progressed too far to start background goroutines
	closeErr  error // errors during shutdown; valid once stopped is closed
}

// Open starts a node. It loads the snapshots and the log from the data directory, and syncs them to disk before it
// sends any message. Open does not wait for a leader to be elected; see [Node.Ready].
//
// Open fails if the configuration is invalid (all problems are joined into one error), if it cannot listen on the
// address, or if the data directory is:
//
//   - in use by another process: wal.ErrInUse
//   - empty, and Bootstrap is not set: wal.ErrNotBootstrapped
//   - not empty, and Bootstrap is set: wal.ErrHistory
//   - from another node or cluster, or used with other settings: *wal.IdentityError
//   - damaged: *wal.CorruptError or *MissingError
//   - a second cluster in the place of an existing cluster's member: ErrSecondCluster
//   - known to hold other values than the cluster has chosen: ErrDiverged
//   - left incomplete by an interrupted [Refounding.Write]
//
// With a state machine from package typed, Open also executes the log, and fails if the build does not fit the data.
func Open(c Config) (*Node, error) {
	given, listener := c, &keptListener{Listener: c.Listener}
	c = c.withDefaults()
	c.detectJoinedLog()
	err := c.detectInitialMember()
	if c.Unattended && c.Listener != nil {
		c.Listener = listener
	}
	c.Logger = PatientLogger(c.Logger)
	n := &Node{
		c: c, log: c.Logger.With("node", uint32(c.Node)), fsync: newHistogram(), started: time.Now(),
		stopping: make(chan struct{}), stopped: make(chan struct{}), closeTimeout: closeTimeout,
	}
	n.divideMemory(c.limits)
	n.monitor.start(&c)
	n.speed.start(n, handover.Interval)
	n.headroom.init(n)
	n.gate.Fix(c.BatchInterval)
	n.server, n.relay = n.newServer(), n.newRelay()
	if c.Groups > groupsLogged {
		n.routine = slog.LevelDebug
	}
	err = errors.Join(err, c.validate(), recovery.CheckFinished(c.Dir))
	if err == nil {
		err = n.checkFirstCertificate()
	}
	if err != nil {
		if c.Listener != nil {
			c.Listener.Close()
		}
		if c.Transport != nil {
			c.Transport.Close()
		}
		return nil, err
	}
	// Listen first, so that a node that cannot bind its address leaves no data directory behind.
	if err := n.listen(); err != nil {
		return nil, err
	}
	n.links = n.newLinks()
	// Leave half of the CPUs to the syncer, the connections and the state machines.
	n.scheduler = sched.New(sched.Config{Loops: c.Groups, Workers: max(runtime.GOMAXPROCS(0)/2, 1), Now: nanotime, Tick: c.Tick})
	n.loopsDone = make(chan struct{})
	cores, err := n.recover()
	if err != nil {
		_ = n.noteStoreFailure(err) // Open is already failing
		rejoin := n.rejoinsAfter(err)
		listener.keep = rejoin
		n.abandon()
		if rejoin {
			return Open(n.rejoinConfig(given, err))
		}
		if cause := transient.Of(err); cause != transient.None {
			err = fmt.Errorf("%w: %s", err, cause.Remedy())
		}
		return nil, err
	}
	n.savePeers()
	chosen := chosenSlots(cores)
	n.start(cores)
	if n.checkLog(chosen) != nil || errors.Is(n.Err(), ErrSecondCluster) {
		return nil, n.Close()
	}
	return n, nil
}

// groupsLogged is the largest number of groups for which every leader change is logged at info level. With more groups,
// the node logs only how many it leads.
const groupsLogged = 16

// listen creates the transport.
func (n *Node) listen() error {
	if n.c.Transport != nil {
		n.net = n.c.Transport
		n.tcp, _ = n.c.Transport.(*transport.TCP)
		return nil
	}
	c := n.c.tcp()
	*hidden.In(&c) = *n.budget()
	c.PeerGone = n.peerGone
	c.Wanted = n.wantsPeer
	// n.admission is not set yet, but will be before the first handshake.
	c.Standing = func(peer wire.NodeID, asker transport.Standing) transport.Standing {
		return n.admission.IdentityFor(peer, asker)
	}
	c.Admit = func(peer wire.NodeID, s transport.Standing) error { return n.admission.Admit(peer, s) }
	tcp, err := transport.Listen(c)
	if err != nil {
		return err
	}
	n.net, n.tcp = tcp, tcp
	return nil
}

// peerGone notifies all groups that a peer's process has exited. This is only a hint, and is dropped if a group's
// mailbox is full.
func (n *Node) peerGone(id wire.NodeID) {
	for _, g := range n.groups {
		g.loop.PeerGone(id)
	}
}

// abandon releases the resources acquired by a failed Open.
func (n *Node) abandon() {
	n.stop(nil)       // ends the upkeep that a restored state may have started
	_ = n.net.Close() // ignore the error, because Open is already failing with another one
	n.admission.Close()
	_ = n.closeStores(false)
	if n.wal != nil {
		_ = n.wal.Close()
	}
	for _, g := range n.groups {
		g.applier.Release()
	}
	_ = n.closeTyped(false)
}

// listenFirst is how long a node delays serving if it may have started a second cluster by accident. That gives the real
// cluster's members time to dial it, which they try several times a second.
const listenFirst = time.Second

// start starts the node's goroutines. It begins receiving frames only after the groups are running.
func (n *Node) start(cores []*paxos.Replica) {
	n.startScrub()
	n.syncer = commit.New(committer{n}, timedLog{hidden.In(n.wal), &n.writing})
	go n.syncer.Run()
	loops := make([]sched.Loop, len(n.groups))
	for i, g := range n.groups {
		receiving := n.pool.NewTask(func() { g.receiver.Step() })
		g.receiver = g.snapshots.Receiver(receiving.Wake)
		g.loop.Start(cores[i], g.applier.BackupSlot())
		loops[i] = g.loop
	}
	go func() {
		defer close(n.loopsDone)
		n.scheduler.Run(loops, n.stopping)
	}()
	listens := n.admission.ListensFirst()
	if n.tcp != nil && !listens {
		n.tcp.ServeClients(n.serveClient)
	}
	if err := n.net.Serve(n.receive); err != nil {
		n.fail(fmt.Errorf("engine: serve: %w", err))
	}
	n.background.Go(n.runAdmission)
	n.background.Go(n.speed.run)
	n.headroom.start()
	if !clock.Virtual() {
		n.background.Go(n.watchCPULimit)
	}
	if slices.ContainsFunc(n.groups, func(g *Group) bool { return g.applier.Clocked() }) {
		n.background.Go(n.watchTime)
	}
	if n.monitor.on {
		n.background.Go(n.runMonitor)
	}
	if n.c.TLS != nil {
		n.background.Go(n.watchCertificate)
	}
	n.startJoining()
	go n.supervise()
	if listens {
		n.sleep(listenFirst) // members of an existing cluster get time to stop this node before it serves a client
		n.tcp.ServeClients(n.serveClient)
	}
}

// receive routes a peer's frame to its group and takes over the reference to f. It runs on the connection's goroutine
// and never blocks.
func (n *Node) receive(from wire.NodeID, f *wire.Buffer) {
	if !isReport(f) { // quiescent followers wait for signs of their leader's loops, and no loop sends these frames
		n.heard(from)
	}
	f, err := n.links.Receive(from, f)
	if f == nil {
		if err != nil {
			n.invalid.Inc()
		}
		return
	}
	h, err := wire.ParseHeader(f.Bytes())
	g := n.Group(h.Group)
	if err != nil || g == nil || h.From != from {
		n.invalid.Inc()
		if err == nil && int64(h.Group) > int64(len(n.groups)) && !n.fewer.Swap(true) {
			n.log.Error("a peer has more groups than this node, which does not vote in the extra ones: "+
				"replace whichever node was bootstrapped with the wrong number of groups",
				"peer", uint32(from), "group", uint32(h.Group), "groups", len(n.groups))
		}
		f.Release()
		return
	}
	if !n.admission.Receive(h, f) {
		f.Release()
		return
	}
	switch h.Kind {
	case wire.KindSnapChunk:
		if n.c.auxiliary() { // an auxiliary node has no state to replace
			n.invalid.Inc()
			f.Release()
			return
		}
		g.receiver.Put(f)
	case wire.KindForward:
		n.receiveForward(g, from, f)
	case wire.KindSpeed:
		if n.speed.receive(f) != nil {
			n.invalid.Inc()
		}
		f.Release()
	case wire.KindCapacity:
		if n.headroom.ceilings.receive(f) != nil {
			n.invalid.Inc()
		}
		f.Release()
	case wire.KindSnapAck:
		var m wire.Message
		if err := wire.DecodeMessage(f, &m); err != nil {
			n.invalid.Inc()
		} else {
			g.snapshots.Acked(from, snapshotter.Ack{Slot: m.Slot, Offset: m.Offset, Total: m.Total})
		}
		f.Release()
	default:
		if (n.tcp != nil || n.driver.runsInline()) && g.loop.Claim(h.Kind) {
			defer g.loop.RunClaimed()
		}
		g.loop.Receive(h.Kind, f)
	}
}

// Group returns the group with the given ID, or nil if there is none. IDs start at 1.
func (n *Node) Group(id wire.GroupID) *Group {
	if id == 0 || int64(id) > int64(len(n.groups)) {
		return nil
	}
	return n.groups[id-1]
}

// Addr returns the address on which the node listens, or nil if it uses a custom transport that does not listen.
func (n *Node) Addr() net.Addr {
	if n.tcp == nil {
		return nil
	}
	return n.tcp.Addr()
}

// fail stops the node after a fatal storage or state machine error. Only the first error is kept.
func (n *Node) fail(err error) { n.stop(err) }

// stop signals all goroutines to exit. Each of them fails its own pending requests.
func (n *Node) stop(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isDown {
		return
	}
	n.isDown = true
	if err != nil {
		n.err.Store(err)
		n.log.Error("node failed; it stops voting", "err", err)
	}
	close(n.stopping)
}

// down reports whether the node is stopping or has stopped.
func (n *Node) down() bool { return await.Closed(n.stopping) }

// within returns a context that ends after the given duration or when the node stops. Each step of a connection's
// handshake restarts the duration.
func (n *Node) within(limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := await.WithIdleTimeout(context.Background(), limit)
	go func() {
		select {
		case <-n.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// begin registers a background goroutine for shutdown to wait for. It returns false if it is too late to start one.
func (n *Node) begin() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.noNewWork {
		n.background.Add(1)
	}
	return !n.noNewWork
}

// closeTimeout is how long shutdown waits for application code to return. After a fifth of this time, appliers drop
// their queued items.
const closeTimeout = 5 * time.Second

// supervise waits for the stop signal and then shuts the node down in dependency order. The loops exit first and fail
// their clients. The appliers finish their work, and snapshot writes and transfers are aborted. The syncer stops next,
// since the loops may have queued work for it, and the log is closed last.
func (n *Node) supervise() {
	<-n.stopping
	errs := []error{n.noteStoreFailure(n.Err())}
	abandoned := n.awaitGoroutines()
	if abandoned != nil {
		errs = append(errs, abandoned)
	} else if err := n.closeStores(n.Err() == nil); n.Err() == nil {
		errs = append(errs, err)
	}
	n.pool.Close()
	n.syncer.Close()
	_ = n.wal.Flush() // so that the exact length is noted; a failure makes the log's Close fail too
	n.noteLogLength()
	// Close the transport only now, so that it has had time to send the last replies.
	if err := n.closeTransport(); err != nil {
		errs = append(errs, err)
	}
	n.links.Close()
	if abandoned == nil {
		errs = append(errs, n.closeTyped(n.Err() == nil)) // only now, because the peers must not wait for this node meanwhile
	}
	n.admission.Close()
	if err := n.wal.Close(); err != nil && n.Err() == nil {
		errs = append(errs, err)
	}
	n.closeErr = errors.Join(errs...)
	n.noteStop(n.closeErr)
	for _, g := range n.groups {
		g.calls.Close()
	}
	close(n.stopped)
}

// closeTransport closes the transport, which waits for its readers. If a loop hangs, it may be running on one of them,
// so the wait is then limited.
func (n *Node) closeTransport() error {
	if await.Closed(n.loopsDone) {
		return n.net.Close()
	}
	closed := make(chan error, 1)
	go func() { closed <- n.net.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(n.closeTimeout / 5):
		return nil // awaitGoroutines has reported the loop
	}
}

// awaitGoroutines waits until only the syncer and the transport are running, or until the close timeout. A goroutine
// stuck in application code cannot be killed and is left behind. If the application code ever returns, the goroutine
// exits without touching the disk or the network.
func (n *Node) awaitGoroutines() error {
	drain := time.AfterFunc(n.closeTimeout/5, func() {
		for _, g := range n.groups {
			g.applier.DropQueued()
		}
	})
	defer drain.Stop()
	quiet := make(chan struct{})
	go func() {
		<-n.loopsDone
		for _, g := range n.groups {
			<-g.applier.Done()
			g.receiver.Close()
		}
		n.mu.Lock()
		n.noNewWork = true // refuse new goroutines, which clients that are still connected could otherwise start
		n.mu.Unlock()
		n.background.Wait()
		close(quiet)
	}()
	select {
	case <-quiet:
		return nil
	case <-time.After(n.closeTimeout):
	}
	n.mu.Lock()
	n.noNewWork = true
	n.mu.Unlock()
	what := "Snapshot.WriteTo"
	for _, g := range n.groups {
		if !await.Closed(g.applier.Done()) {
			what = fmt.Sprintf("%s of group %d", g.applier.BusyWith(), g.id)
		}
	}
	return fmt.Errorf("%w: %s", ErrAbandoned, what)
}

// Err returns the fatal error that stopped the node, or nil if the node is running or was closed normally. A non-nil
// result never changes.
func (n *Node) Err() error { return n.err.Load() }

// Wait blocks until the node has stopped, and returns the same value as Err.
func (n *Node) Wait() error {
	<-n.stopped
	return n.Err()
}

// Close stops the node. Commands that have not been proposed fail with ErrClosed, and commands in flight fail with
// ErrUnknown. All acknowledged commands are on disk. Close returns the node's earlier fatal error, if any, joined with
// any error during shutdown. Later calls return the same result.
//
// A leader first transfers its leadership, if a peer can take over. That takes a few round trips, and at most a second.
//
// Close takes a snapshot of a state machine from package typed, so that the next build need not execute this one's
// commands. It takes none while the build's version is pending.
//
// Close waits up to 5 seconds for running state machine methods and callbacks. If one of them is still running after
// that, Close returns ErrAbandoned. It waits without a limit for the disk, which includes the last Commit and the Close
// of a DiskStateMachine: the directory must stay locked while they write.
func (n *Node) Close() error {
	n.retire()
	n.drainTyped()
	n.stop(nil)
	<-n.stopped
	return errors.Join(n.Err(), n.closeErr)
}

// readMetrics fills in the node-wide metrics.
func (n *Node) readMetrics(m *Metrics, reset bool) {
	w, t := n.wal.Stats(), n.net.Stats()
	m.Fsyncs, m.WALBytes, m.WALRecords = w.Fsyncs, w.Bytes, w.Records
	m.LogWaits, m.LogWaitNanos = n.waiting.times.Load(), n.waiting.nanos.Load()
	m.Fsync = n.fsync.read(reset)
	m.NetBytesSent = t.BytesSent + t.ClientBytesSent
	m.MessagesSent = t.FramesSent + t.ClientFramesSent
	m.PeerInvalid += n.invalid.Load()
	m.Busy += n.server.Busy.Load()
	m.ClientInvalid = n.server.Invalid.Load()
	m.CPULimit = readCPULimit(&n.cpu)
	m.BatchIntervalNanos = n.gate.Interval()
	m.UptimeNanos = uint64(time.Since(n.started))
}
