package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/commit"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/transient"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// Node is one process of a cluster: its log on the disk, its transport, and its groups. Methods may be called from any
// goroutine.
type Node struct {
	c       Config
	log     *slog.Logger
	wal     *wal.Log
	net     transport.Transport
	tcp     *transport.TCP // nil: another transport, without clients
	groups  []*Group       // by id-1
	syncer  *commit.Syncer
	started time.Time
	fsync   *histogram
	driver  *Driver // nil but in a simulator
	limits  Limits

	standing atomic.Pointer[identity.Book] // nil: the transport cannot tell it

	watcher watcher
	routine slog.Level // of what groups log when leaders change

	waiting       waiting
	fileFacts     fileFacts
	writing       aligned.Int64  // nanotime at which the present write to the log began; 0: there is none
	syncNanos     aligned.Int64  // of the syncer's last round, write and sync; 0: nobody waits for it
	suspects      atomic.Int32   // groups whose replica is suspect
	snapshotting  atomic.Int32   // snapshots being written
	invalid       aligned.Uint64 // peer frames that name no group of this node
	fewer         atomic.Bool    // it was logged that a peer has more groups
	clientInvalid aligned.Uint64 // malformed frames from clients

	// stopping is closed when the node fails or is closed, stopped when nothing runs any more.
	stopping   chan struct{}
	stopped    chan struct{}
	patience   time.Duration  // closePatience, but in tests
	hurry      atomic.Bool    // it has been stopping for long: appliers drop what they have not executed
	background sync.WaitGroup // snapshots being written or sent; grows only while left is false

	err  atomic.Error // why the node stopped; nil: it runs, or was closed. Set under mu
	book addressBook

	mu       sync.Mutex
	isDown   bool  // stopping is closed
	left     bool  // the node ends: nothing more is begun in the background
	closeErr error // of the transport and the log; valid when stopped is closed
}

// Open starts a node. It recovers what the data directory holds, and makes that durable before it sends or answers anything.
//
// It returns all faults of the configuration, joined, or that it cannot listen on the address, or why it refuses the data directory:
//
//   - in use: wal.ErrInUse
//   - empty: wal.ErrNotBootstrapped
//   - not empty, although Bootstrap is set: wal.ErrHistory
//   - of another node or cluster: *wal.IdentityError
//   - damaged: *wal.CorruptError, *MissingError
func Open(c Config) (*Node, error) {
	c = c.withDefaults()
	c.Logger = PatientLogger(c.Logger)
	n := &Node{
		c: c, log: c.Logger.With("node", uint32(c.Node)), fsync: newHistogram(), started: time.Now(), limits: c.limits.withDefaults(),
		stopping: make(chan struct{}), stopped: make(chan struct{}), patience: closePatience,
	}
	n.watcher.start(&c)
	if c.Groups > groupsLogged {
		n.routine = slog.LevelDebug
	}
	if err := c.validate(); err != nil {
		if c.Listener != nil {
			c.Listener.Close()
		}
		if c.Transport != nil {
			c.Transport.Close()
		}
		return nil, err
	}
	// The address comes first: a node that cannot have it must not leave a data directory behind.
	if err := n.listen(); err != nil {
		return nil, err
	}
	cores, err := n.recover()
	if err != nil {
		n.abandon()
		if cause := transient.Of(err); cause != transient.None {
			err = fmt.Errorf("%w: %s", err, cause.Remedy())
		}
		return nil, err
	}
	n.start(cores)
	return n, nil
}

// groupsLogged is how many groups may log each change of their leader. Of more the node says how many it leads.
const groupsLogged = 16

// listen makes the transport.
func (n *Node) listen() error {
	if n.c.Transport != nil {
		n.net = n.c.Transport
		n.tcp, _ = n.c.Transport.(*transport.TCP)
		return nil
	}
	c := n.c.tcp()
	c.PeerGone = n.peerGone
	c.Standing, c.Admit = n.tell, n.admit
	tcp, err := transport.Listen(c)
	if err != nil {
		return err
	}
	n.net, n.tcp = tcp, tcp
	return nil
}

// peerGone tells the groups that a peer's process has ended. It is only a hint: a group whose mailbox is full does without.
func (n *Node) peerGone(id wire.NodeID) {
	for _, g := range n.groups {
		g.mailbox.Put(event{kind: eventGone, peer: id}, 1)
	}
}

// abandon releases what Open has acquired before it failed.
func (n *Node) abandon() {
	_ = n.net.Close() // Open returns an earlier error
	n.standing.Load().Close()
	if n.wal != nil {
		_ = n.wal.Close()
	}
	for _, g := range n.groups {
		g.applier.sessions.Release()
	}
}

// start starts the goroutines, and last those that receive.
func (n *Node) start(cores []*core) {
	n.syncer = commit.New(committer{n}, watchedLog{n.wal, &n.writing})
	go n.syncer.Run()
	for i, g := range n.groups {
		g.loop = newLoop(g, cores[i])
		g.receiver = g.snapshots.Receiver()
		g.publish(cores[i].Status())
		g.publishMembers(cores[i].Memberships())
		go g.applier.serve()
		go g.receiver.Run()
		go func() {
			defer close(g.loopDone)
			g.loop.run()
		}()
	}
	if n.tcp != nil {
		n.tcp.ServeClients(n.serveClient)
	}
	if err := n.net.Serve(n.receive); err != nil {
		n.fail(fmt.Errorf("engine: serve: %w", err))
	}
	if n.standing.Load() != nil {
		n.background.Go(n.usher)
	}
	if n.watcher.on {
		n.background.Go(n.watchAll)
	}
	go n.supervise()
}

// receive passes on a frame from a peer, with its reference. It runs on the connection's goroutine and never blocks.
func (n *Node) receive(from wire.NodeID, f *wire.Buffer) {
	n.watcher.heard(from)
	h, err := wire.ParseHeader(f.Bytes())
	g := n.Group(h.Group)
	if err != nil || g == nil || h.From != from {
		n.invalid.Inc()
		if err == nil && int64(h.Group) > int64(len(n.groups)) && !n.fewer.Swap(true) {
			n.log.Error("a peer has more groups than this node, which votes in none of the others: if this node is the one that was founded with a wrong number, replace it",
				"peer", uint32(from), "group", uint32(h.Group), "groups", len(n.groups))
		}
		f.Release()
		return
	}
	switch h.Kind {
	case wire.KindSnapChunk:
		if n.c.auxiliary() { // it keeps no state
			n.invalid.Inc()
			f.Release()
			return
		}
		g.receiver.Put(f)
	case wire.KindSnapAck:
		var m wire.Message
		if err := wire.DecodeMessage(f, &m); err != nil {
			n.invalid.Inc()
		} else {
			g.snapshots.Acked(from, snapshotter.Ack{Slot: m.Slot, Offset: m.Offset, Total: m.Total})
		}
		f.Release()
	default:
		if !g.mailbox.Put(event{kind: eventFrame, frame: f}, f.Cap()) {
			g.count.peerDropped.Inc()
			f.Release()
		}
	}
}

// Group returns a group of this node; nil: there is none of that id.
func (n *Node) Group(id wire.GroupID) *Group {
	if id == 0 || int64(id) > int64(len(n.groups)) {
		return nil
	}
	return n.groups[id-1]
}

// Addr is the address the node listens on; nil with a transport that does not listen.
func (n *Node) Addr() net.Addr {
	if n.tcp == nil {
		return nil
	}
	return n.tcp.Addr()
}

// fail ends the node because of an error: storage and state machine errors are final. The first one counts.
func (n *Node) fail(err error) { n.stop(err) }

// stop makes every goroutine end. Each tells those who wait for it.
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

// down reports whether the node has been told to stop.
func (n *Node) down() bool {
	select {
	case <-n.stopping:
		return true
	default:
		return false
	}
}

// within gives a context that ends after so long, and with the node.
func (n *Node) within(limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	go func() {
		select {
		case <-n.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// begin counts a goroutine that the node's end waits for. false: it must not start any more.
func (n *Node) begin() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.left {
		n.background.Add(1)
	}
	return !n.left
}

// closePatience is how long the node's end waits for calls of the application. After a fifth of it appliers drop what they have not executed.
const closePatience = 5 * time.Second

// supervise ends the node when it is told to stop. Loops end first and tell their clients. Appliers finish what they have begun, and snapshots
// are no longer written or sent. Then the syncer can end, to which loops may have given work, and the log last.
func (n *Node) supervise() {
	<-n.stopping
	var errs []error
	if err := n.quiesce(); err != nil {
		errs = append(errs, err)
	}
	n.syncer.Close()
	// The transport has had time to send the last replies.
	if err := n.net.Close(); err != nil {
		errs = append(errs, err)
	}
	n.standing.Load().Close()
	if err := n.wal.Close(); err != nil && n.Err() == nil {
		errs = append(errs, err)
	}
	n.closeErr = errors.Join(errs...)
	close(n.stopped)
}

// quiesce waits until only the syncer and the transport run. It does not wait for ever for the application: a goroutine in one of its calls
// cannot be ended, so it stays behind. When the call returns, the goroutine ends without touching disk or network.
func (n *Node) quiesce() error {
	drain := time.AfterFunc(n.patience/5, func() { n.hurry.Store(true) })
	defer drain.Stop()
	quiet := make(chan struct{})
	go func() {
		for _, g := range n.groups {
			<-g.loopDone
			<-g.applier.done
			g.receiver.Close()
		}
		n.mu.Lock()
		n.left = true // connections are still there, and clients ask for what runs in the background
		n.mu.Unlock()
		n.background.Wait()
		close(quiet)
	}()
	patience := time.NewTimer(n.patience)
	defer patience.Stop()
	select {
	case <-quiet:
		return nil
	case <-patience.C:
	}
	n.mu.Lock()
	n.left = true
	n.mu.Unlock()
	what := "Snapshot.WriteTo"
	for _, g := range n.groups {
		select {
		case <-g.applier.done:
		default:
			what = fmt.Sprintf("%s of group %d", g.applier.busyWith(), g.id)
		}
	}
	return fmt.Errorf("%w: %s", ErrAbandoned, what)
}

// Err returns why the node failed. nil: it runs, or was closed. Once it is not nil it does not change.
func (n *Node) Err() error { return n.err.Load() }

// Wait waits until the node has stopped, and returns Err.
func (n *Node) Wait() error {
	<-n.stopped
	return n.Err()
}

// Close stops the node. Commands that were not proposed get ErrClosed, those under way ErrUnknown. Everything that was acknowledged is on the
// disk. Close returns why the node had failed before, or what went wrong in closing. Further calls return the same.
//
// It waits for the disk, and at most 5 seconds for the application: for calls of the state machine and callbacks that have begun. If one has
// not returned by then, the error is ErrAbandoned.
func (n *Node) Close() error {
	n.stop(nil)
	<-n.stopped
	return errors.Join(n.Err(), n.closeErr)
}

// readMetrics fills in what belongs to the node.
func (n *Node) readMetrics(m *Metrics, reset bool) {
	w, t := n.wal.Stats(), n.net.Stats()
	m.Fsyncs, m.WALBytes, m.WALRecords = w.Fsyncs, w.Bytes, w.Records
	m.LogWaits, m.LogWaitNanos = n.waiting.times.Load(), n.waiting.nanos.Load()
	m.Fsync = n.fsync.read(reset)
	m.NetBytesSent = t.BytesSent + t.ClientBytesSent
	m.MessagesSent = t.FramesSent + t.ClientFramesSent
	m.PeerInvalid += n.invalid.Load()
	m.ClientInvalid = n.clientInvalid.Load()
	m.UptimeNanos = uint64(time.Since(n.started))
}
