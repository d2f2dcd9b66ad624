package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/admission"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/forward"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/sched"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/wire"
)

// Node is one process of a cluster. It owns the write-ahead log, the transport and the groups. Create a Node with [Open],
// write and read through [Node.Group], and stop it with [Node.Close]. It is safe for concurrent use.
type Node struct {
	c       Config
	log     *slog.Logger
	routine slog.Level // log level for leader changes
	driver  *driver    // set only in a simulation

	// The parts, from the network to the state machines. Open creates them, start runs them, and supervise stops them.
	net       transport.Transport
	tcp       *transport.TCP        // nil with a custom transport, which serves no clients
	links     *flow.Links           // flow control on top of net
	admission *admission.Controller // decides whether the node votes, and which peers it listens to
	server    *server.Server        // serves remote clients
	relay     *forward.Relay        // passes commands to the leader
	groups    []*Group              // indexed by group ID - 1
	scheduler *sched.Scheduler      // runs the groups' loops; nil in a simulation
	syncer    *commit.Syncer        // writes the records of all groups to wal
	wal       *wal.Log
	pool      sched.Pool // runs the appliers and the snapshot receivers
	duties               // everything beside the path of a command

	firstObstacle atomic.String // what createFirst last waited for

	// What the groups share.
	nodeBudget
	limits        Limits
	storeMemory   upkeep.StoreMemory
	busy          replica.Load
	gate          pacing.Gate  // keeps the batch interval
	snapshotting  atomic.Int32 // snapshots being written
	snapshotsSent atomic.Int32 // snapshots being sent

	// What Open has found in the data directory.
	repairs        *datadir.Repairs
	stoppedCleanly bool // see datadir.Loader.StoppedCleanly
	moved          bool // see datadir.Loader.Moved

	// For the status and the metrics.
	started    time.Time
	disk       measure.Log
	perCommand measure.Commands // a simulation records none
	fileFacts  fileFacts
	welcomes   [8]atomic.Pointer[encodedWelcome] // the latest answers to Hello, by leader
	invalid    aligned.Uint64                    // peer frames that were malformed or misaddressed
	fewer      atomic.Bool                       // set after logging, once, that a peer has more groups than this node

	// Shutdown.
	stopping     chan struct{}  // closed when the node fails or Close is called
	loopsDone    chan struct{}  // closed when the loops have shut down
	stopped      chan struct{}  // closed when shutdown is complete
	closeTimeout time.Duration  // the closeTimeout constant, unless a test overrides it
	background   sync.WaitGroup // background goroutines; none is added once noNewWork is set
	err          atomic.Error   // the fatal error that stopped the node, or nil; set under mu

	mu        sync.Mutex
	isDown    bool  // the stopping channel has been closed
	noNewWork bool  // shutdown has progressed too far to start background goroutines
	closeErr  error // errors during shutdown; valid once stopped is closed
}

// Open starts a node. It loads the snapshots and the log from the data directory, and syncs them to disk before it
// sends any message. Open does not wait for a leader to be elected; see [Node.Ready]. To write, call
// [Group.Do] on node.Group(1), which does wait. The nodes of a new cluster wait for [Node.Bootstrap].
//
// Open fails if the configuration is invalid (all problems are joined into one error), if it cannot listen on the
// address, if that would expose the node without TLS (see Config.Insecure), or if the data directory is:
//
//   - in memory, as on tmpfs, and the fsync policy is not never
//   - in use by another process: wal.ErrInUse
//   - empty, with your own Transport, and Bootstrap is not set: wal.ErrNotBootstrapped
//   - not empty, and Bootstrap is set: wal.ErrHistory
//   - from another node or cluster, or used with other settings: *wal.IdentityError
//   - damaged: *wal.CorruptError or *MissingError
//   - a second cluster in the place of an existing cluster's member: ErrSecondCluster
//   - known to hold other values than the cluster has chosen, or another state than a majority: ErrDiverged
//   - left incomplete by an interrupted [Refounding.Write]
//
// With a state machine from package typed, Open also executes the log, and fails if the build does not fit the data.
func Open(c Config) (*Node, error) {
	given, listener := c, &keptListener{Listener: c.Listener}
	c = c.withDefaults()
	c.detectJoinedLog()
	err := c.detectInitialMember()
	if c.startsByItself() && c.Listener != nil {
		c.Listener = listener
	}
	c.Logger = PatientLogger(c.Logger)
	n := newNode(c, c.limits, nil)
	n.started = time.Now()
	if c.Groups > groupsLogged {
		n.routine = slog.LevelDebug
	}
	err = errors.Join(err, c.validate(), c.checkDurable(), datadir.CheckFinished(c.Dir))
	if err == nil {
		err = n.certificate.CheckFirst()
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
	if err := n.checkExposure(); err != nil {
		_ = n.net.Close() // it has accepted no connection
		return nil, err
	}
	n.links = n.newLinks()
	n.connectDuties()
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
		if cause := fileutil.ShortageOf(err); cause != fileutil.NoShortage {
			err = fmt.Errorf("%w: %s", err, cause.Remedy())
		}
		return nil, err
	}
	n.savePeers()
	n.loadDuties()
	n.fileFacts.measureDisk(c.Dir) // the first status request may have to use the cached values
	chosen := chosenSlots(cores)
	n.start(cores)
	if n.checkLog(chosen) != nil || errors.Is(n.Err(), ErrSecondCluster) {
		return nil, n.Close()
	}
	return n, nil
}

// newNode creates the parts that need neither the network nor the disk. c has its defaults, but may be invalid.
func newNode(c Config, limits Limits, driver *driver) *Node {
	n := &Node{
		c: c, log: c.Logger.With("node", uint32(c.Node)), driver: driver,
		stopping: make(chan struct{}), stopped: make(chan struct{}), closeTimeout: closeTimeout,
	}
	n.divideMemory(limits)
	n.gate.Fix(c.BatchInterval)
	n.createDuties()
	n.server = n.newServer()
	n.relay = n.newRelay()
	return n
}

// groupsLogged is the largest number of groups for which every leader change is logged at info level. With more groups,
// the node logs only how many it leads.
const groupsLogged = 16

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
	n.syncer = commit.New(committer{n}, n.disk.Observe(hidden.In(n.wal)))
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
	n.startDuties()
	go n.supervise()
	if listens {
		n.view.Sleep(listenFirst) // members of an existing cluster get time to stop this node before it serves a client
		n.tcp.ServeClients(n.serveClient)
	}
}

// Group returns the group with the given ID, or nil if there is none. IDs start at 1. Write to it with [Group.Do], and
// read with [Group.Read].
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
	errs = append(errs, abandoned)
	n.pool.Close()
	n.syncer.Close()
	_ = n.wal.Flush() // so that the exact length is noted; a failure makes the log's Close fail too
	n.noteLogLength()
	// Close the transport only now, so that it has had time to send the last replies.
	if err := n.closeTransport(); err != nil {
		errs = append(errs, err)
	}
	n.links.Close()
	if abandoned == nil { // save the state only now, because the peers must not wait for this node meanwhile
		if err := n.closeStores(n.Err() == nil); n.Err() == nil {
			errs = append(errs, err)
		}
		errs = append(errs, n.closeTyped(n.Err() == nil))
	}
	n.admission.Close()
	if err := n.wal.Close(); err != nil && n.Err() == nil {
		errs = append(errs, err)
	}
	n.closeErr = errors.Join(errs...)
	if n.closeErr != nil { // many programs drop the error of Close
		n.log.Error("node did not stop cleanly", "err", n.closeErr)
	}
	n.noteStop(n.closeErr)
	for _, g := range n.groups {
		g.calls.Close()
	}
	close(n.stopped)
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
// any error during shutdown, and logs both. Later calls return the same result.
//
// A leader first transfers its leadership, if a peer can take over. That takes a few round trips, and at most a second.
//
// Close takes a snapshot of a state machine from package typed, so that the next build need not execute this one's
// commands. It takes none while the build's version is pending, or while the state may be wrong.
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
