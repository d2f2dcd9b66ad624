package engine

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/forward"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/engine/internal/sched"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// Group is this node's replica of one replicated log, together with its state machine. It is safe for concurrent use.
type Group struct {
	id   wire.GroupID
	node *Node
	log  *slog.Logger

	requests  *request.Tracker
	calls     request.Calls
	loop      *replica.Loop
	applier   *apply.Applier
	snapshots *snapshotter.Keeper
	receiver  *snapshotter.Receiver
	session   *forward.Session
	stages    measure.Stages
	base      activityBase
	upkeep    upkeeper

	view duty.Group // the group as the duties see it

	applying *sched.Task  // runs the applier; nil in a simulation
	driver   *groupDriver // set only in a simulation
}

// newGroup creates the parts of a group and connects them. pc is the configuration of the group's Paxos core.
func newGroup(n *Node, pc *paxos.Config, sm StateMachine) *Group {
	c, l, id := &n.c, &n.limits, pc.Group
	g := &Group{
		id: id, node: n, log: n.log.With("group", uint32(id)), stages: n.newStages(),
	}
	host := groupHost{g}
	b := n.budget()
	g.upkeep.g = g
	g.requests = request.NewTracker(host, l.ClientBytes, b.Requests)
	g.session = forward.NewSession(sessionHost{runner{n}, g}, 2*l.ClientBytes, b.Calls, &g.requests.Count.Busy)
	g.snapshots = g.newSnapshots()
	var observer adminapi.Observer
	if create := c.fromCommand().NewObserver; create != nil {
		observer = create()
	}
	var timed func(commands, batch, quorum, apply int64)
	if n.driver == nil {
		timed = n.perCommand.Answered
	}
	g.applier = apply.New(apply.Config{
		Members: pc.Founding(), Alpha: pc.Alpha, Sessions: session.Limits{Sessions: l.Sessions},
		Requests: g.requests, Snapshots: g.snapshots, Snapshotting: &n.snapshotting, Log: g.log, Latency: g.stages.Apply,
		Version: c.StateMachineVersion, LevelsAbove: n.admission.LevelsAbove, SetUpkeep: g.upkeep.set, Go: g.spawnQuery,
		Backlog: b.Apply, Cache: b.Cache, VersionMin: c.StateMachineVersionMin, Timed: timed, Observer: observer,
		Stored: n.admission.Levels, Upgrade: n.admission,
	}, host, sm)
	rc := replica.Config{
		Group: id, Node: c.Node, Join: c.Join, Mode: c.Mode, Tick: c.Tick, Lease: c.Lease, Window: c.Window,
		Batching: c.batching(), PeerItems: l.PeerItems, PeerBytes: l.PeerBytes, SyncBacklog: l.SyncBacklog,
		ApplyBacklog: l.ApplyBacklog, TailBytes: l.TailBytes, FirstToken: n.randomID(), Quorums: c.Quorums,
		BusyGroups: l.BusyGroups, Load: &n.busy, ClusterID: c.Cluster, Budget: *b, Auxiliary: c.Auxiliary,
		Requests: g.requests, Applier: g.applier, Snapshots: g.snapshots, Log: g.log, Routine: n.routine,
		Gate: &n.gate, Clock: n.wallTime,
		Stages: replica.Stages{Queue: g.stages.Queue, Batch: g.stages.Batch, WAL: g.stages.WAL, Quorum: g.stages.Quorum,
			Learn: g.stages.Learn},
	}
	if _, ok := sm.(Clocked); ok {
		n.time.Need()
		rc.BatchTime = n.time.Of(id)
	}
	if n.driver != nil {
		g.driver = n.driver.groups[id-1]
		rc.OnEvent = g.driver.attach(g)
	} else {
		g.applying = n.pool.NewTask(g.applier.Step)
	}
	var monitor replica.Monitor
	if n.monitor.CanQuiesce() {
		monitor = host
	}
	g.loop = replica.New(rc, host, host, monitor)
	g.view = duty.Group{ID: id, Loop: g.loop, Applier: g.applier, Snapshots: g.snapshots, Propose: g.Go}
	n.admission.AddGroup(admissionGroup{g.loop, g})
	if c.FixedWindow {
		g.SetWindow(c.Window)
	}
	return g
}

// spawn runs fn in a background goroutine that node shutdown waits for. It returns false without running fn if shutdown
// no longer allows new goroutines.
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

// spawnQuery is spawn for a background query, which a simulation schedules apart from the snapshots.
func (g *Group) spawnQuery(fn func()) bool {
	if g.driver == nil {
		return g.spawn(fn)
	}
	g.driver.queries = append(g.driver.queries, fn)
	return true
}

// pause waits briefly before a condition is checked again. It returns ctx.Err() or ErrClosed if the wait should end.
func (g *Group) pause(ctx context.Context) error {
	if g.node.wait(2*time.Millisecond, ctx.Done(), g.node.stopping, nil) == nil {
		return nil
	}
	return cmp.Or(ctx.Err(), ErrClosed)
}

// ID returns the group's ID.
func (g *Group) ID() wire.GroupID { return g.id }

// SetWindow limits the number of slots in flight to n, capped at Config.Window, starting with the next batch. If n is
// 0, the window adapts to the latency, the disk and the free CPU time. That is the initial setting unless
// Config.FixedWindow is set.
func (g *Group) SetWindow(n int) { g.loop.SetWindow(n) }

func (g *Group) ledHere() bool { return g.loop.Leader() == g.node.c.Node }

// addr returns the address at which clients can reach a node, or "" if it is unknown.
func (g *Group) addr(id wire.NodeID) string { return g.node.addrs.Addr(g.id, id) }
