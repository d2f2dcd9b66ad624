package engine

import (
	"log/slog"
	"sync"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// Group is this node's replica of one replicated log, with its state machine. Methods may be called from any goroutine.
type Group struct {
	id   wire.GroupID
	node *Node
	log  *slog.Logger

	mailbox   *batching.Mailbox[event]
	gatherer  gatherer
	askers    [3]asker // by mode
	barriers  asker
	loop      *loop
	applier   *applier
	snapshots *snapshotter.Keeper
	receiver  *snapshotter.Receiver
	skips     skipTable
	loopDone  chan struct{}
	driver    *GroupDriver // nil but in a simulator

	count  counters
	stages stages

	// Each of these is written by one goroutine and read by others.
	leader      atomic.Uint32  // by the loop: node id of whom clients are sent to, 0 not known
	alone       atomic.Bool    // by the loop: this node leads and no majority answers
	epoch       aligned.Uint64 // by the loop: the highest ballot that a node is known to have led at
	durable     aligned.Uint64 // by the syncer: the replica's own record number
	installed   aligned.Uint64 // by the applier: slot of the last restored snapshot; stored before applied
	applied     aligned.Uint64 // by the applier: slot
	commands    aligned.Uint64 // by the applier: executed since the first slot, as of the applied one
	sessions    aligned.Int64  // by the applier
	portion     aligned.Int64  // by the applier: how many single commands should be gathered for a slot, because of their results
	logBytes    aligned.Int64  // by the loop, each tick: bytes of log that is not trimmed
	nudged      atomic.Bool    // a nudge is in the mailbox
	tickDue     atomic.Bool    // set by the watcher
	awaits      atomic.Bool    // by the loop, when it rests: it leads in place of the favourite, which is back
	wantApplied atomic.Bool    // the loop waits for the applier to catch up
	window      aligned.Int64  // see SetWindow
	windowNow   aligned.Int64  // by the loop, each tick: slots that may be in flight
	snapAsked   atomic.Bool    // applySnapshot is in the applier's mailbox
	closed      atomic.Bool    // by the applier: the log says that every member has the founding's number
	suspect     atomic.Bool    // the replica is suspect; counted in Node.suspects
	doubts      aligned.Uint64 // by Node.doubt, before the loop hears of it

	logFull atomic.Bool // by the loop, each tick: nothing can be chosen until snapshots make room

	members  atomic.Pointer[publishedMembers] // by the loop
	restored atomic.Pointer[restored]         // by the applier; stored before installed

	lease        leaseState
	clientBytes  aligned.Int64 // see Limits
	syncBacklog  aligned.Int64 // see Limits
	applyBacklog aligned.Int64 // see Limits

	voted bool // the loop's: it has told that the replica has voted, or learned something

	statusMu sync.Mutex
	status   paxos.Status // as of the last tick or transition
}

func newGroup(n *Node, id wire.GroupID, sm StateMachine) *Group {
	g := &Group{
		id: id, node: n, log: n.log.With("group", uint32(id)), stages: n.newStages(),
		mailbox:  batching.NewMailbox[event](n.limits.PeerItems, n.limits.PeerBytes),
		loopDone: make(chan struct{}),
	}
	g.snapshots = g.newSnapshots()
	g.applier = newApplier(g, sm)
	if n.c.FixedWindow {
		g.SetWindow(n.c.Window)
	}
	if n.driver != nil {
		g.driver = n.driver.groups[id-1]
		g.driver.g, g.driver.snapshots = g, g.snapshots.Steps()
	}
	return g
}

// spawn runs fn in the background, to write or send something while loop and applier go on. The node's end waits for it. false: fn
// does not run, because the node has ended without waiting for the caller.
func (g *Group) spawn(fn func()) bool {
	if g.driver != nil {
		g.driver.jobs = append(g.driver.jobs, fn)
		return true
	}
	if !g.node.begin() {
		return false
	}
	go func() {
		defer g.node.background.Done()
		fn()
	}()
	return true
}

// ID is the group's id.
func (g *Group) ID() wire.GroupID { return g.id }

// SetWindow sets how many slots may be in flight while this node leads: n, but at most Config.Window. With 0 the engine chooses by round
// trip and disk, as it does at first unless Config.FixedWindow is set. It takes effect with the next batch.
func (g *Group) SetWindow(n int) { g.window.Store(int64(max(0, min(n, g.node.c.Window)))) }

// nudge makes the loop look at what was published. Nudges that the loop has not seen yet count as one.
func (g *Group) nudge() {
	if !g.nudged.Swap(true) {
		g.mailbox.PutUrgent(event{kind: eventNudge})
	}
}

// waiting returns how many events and single commands wait for the loop.
func (g *Group) waiting() int {
	items, _ := g.mailbox.Len()
	return items + g.gatherer.len()
}

// overloaded reports whether the disk or the state machine is too far behind. Then peers' frames are dropped and nothing is proposed.
func (g *Group) overloaded() bool {
	return g.syncBacklog.Load() > g.node.limits.SyncBacklog || g.applyBacklog.Load() > g.node.limits.ApplyBacklog
}

// publish publishes a copy of the core's state.
func (g *Group) publish(st paxos.Status) {
	g.logBytes.Store(st.LogBytes)
	leader := st.Leader
	if st.Taking {
		leader = g.node.c.Node // whom clients may go to: here values go straight to the acceptors
	}
	g.leader.Store(uint32(leader))
	g.alone.Store(st.Alone)
	// A node that joins may become a member with no more than a promise on its disk.
	if book := g.node.standing.Load(); book != nil && !g.voted && (st.Voted || g.node.c.Join && st.Promised != 0) {
		g.voted = true
		book.Voted()
	}
	g.statusMu.Lock()
	g.status = st
	g.statusMu.Unlock()
}
