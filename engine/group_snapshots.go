package engine

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/flow"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// SnapshotInfo describes a snapshot file.
type SnapshotInfo struct {
	Slot wire.Slot // the last slot that the snapshot covers; 0 if nothing has been applied, and there is no snapshot
	Size uint64    // in bytes
}

// Snapshot writes a snapshot of everything that this node has applied, unless it has one, and returns once it is
// durable. The engine takes snapshots by itself; an extra one shortens the next restart. To copy the state elsewhere,
// use [Node.Backup].
func (g *Group) Snapshot(ctx context.Context) (SnapshotInfo, error) {
	if err := ctx.Err(); err != nil {
		return SnapshotInfo{}, err
	}
	if g.node.c.auxiliary() {
		return SnapshotInfo{}, ErrAuxiliary
	}
	s, err := g.copyOf(0, func() bool { return g.pause(ctx) == nil })
	if err != nil {
		return SnapshotInfo{}, cmp.Or(ctx.Err(), err)
	}
	b := g.describeBackup(s)
	if s != nil {
		s.Close()
	}
	return SnapshotInfo{b.Slot, b.Size}, nil
}

// newSnapshots creates the group's snapshotter.Keeper.
func (g *Group) newSnapshots() *snapshotter.Keeper {
	c, l := &g.node.c, &g.node.limits
	return snapshotter.New(snapshotter.Config{
		FS: c.SnapshotFS, Dir: c.snapDir(), Cluster: c.Cluster, Group: g.id, SizeMax: c.SnapshotMaxSize,
		First: c.firstSnapshotBytes(), Every: c.SnapshotBytes, EveryMax: c.snapshotBytesMax(), Retain: c.RetainBytes,
		Replaced:     func() { g.node.repairs.Note(datadir.RepairedSnapshot) },
		PinMax:       pinFactor * c.RetainBytes,
		SlotBytesMin: c.slotBytesMin(), StateBytes: g.view.StateBytes,
		ChunkItems: l.ReceiverItems, ChunkBytes: l.ReceiverBytes, ChunkMemory: g.node.budget().Chunks, Log: g.log,
		Free: c.snapshotSpace, LogOnDisk: c.Mode == paxos.ModeMulti, Sending: &g.node.snapshotsSent,
		LogFree: g.node.logSpace, Groups: c.Groups, Stretch: c.StretchLog,
		Slowest: g.slowestMember, Follows: g.follows,
	}, snapshotHost{g})
}

// follows reports whether another node leads, from which lagging peers fetch the log.
func (g *Group) follows() bool {
	return g.node.c.Mode == paxos.ModeMulti && g.loop.Leader() != 0 && !g.ledHere()
}

// slowestMember implements snapshotter.Config.Slowest. Only the leader knows how far the members are.
func (g *Group) slowestMember() wire.Slot {
	if g.loop.Leader() == 0 {
		return 0
	}
	if g.ledHere() {
		chosen := g.loop.Status().Chosen
		var lag wire.Slot
		for _, l := range g.loop.Lags() {
			lag = max(lag, l.Slots)
		}
		return chosen - min(lag, chosen)
	}
	return math.MaxUint64
}

// snapshotSpace returns the free bytes on the disk that holds the snapshots, or snapshotter.UnknownSpace.
func (c *Config) snapshotSpace() int64 {
	if c.FS != nil { // with a custom file system, the free space on the real disks is irrelevant
		return snapshotter.UnknownSpace
	}
	return freeSpace(c.snapDir())
}

func freeSpace(dir string) int64 {
	free, _, err := headroom.DiskSpace(dir)
	if err != nil {
		return snapshotter.UnknownSpace
	}
	return free
}

// logSpace returns the free bytes that a longer log can count on, or snapshotter.UnknownSpace.
func (n *Node) logSpace() int64 {
	if n.driver != nil {
		return 1 << 40 // a simulated disk has no size
	}
	return min(freeSpace(n.c.walDir()), n.c.snapshotSpace())
}

// firstSnapshotBytes returns the log size at which this node writes a group's first snapshot. Each member uses a
// different fraction of SnapshotBytes. Otherwise all members would snapshot at the same time, and every quorum would be
// slow.
func (c *Config) firstSnapshotBytes() int64 {
	if c.Join && len(c.Members) == 1 { // the other members are unknown, so assume three with consecutive IDs
		return c.SnapshotBytes - c.SnapshotBytes/3*int64((c.Node-1)%3)
	}
	var rank int64
	for id := range c.Members {
		if id < c.Node {
			rank++
		}
	}
	return c.SnapshotBytes - c.SnapshotBytes/int64(len(c.Members))*rank
}

// snapshotHost implements snapshotter.Host for a group.
type snapshotHost struct{ g *Group }

func (h snapshotHost) Now() int64                { return h.g.node.nanotime() }
func (h snapshotHost) Applied() wire.Slot        { return h.g.applier.Applied() }
func (h snapshotHost) LogBytes() int64           { return h.g.loop.LogBytes() }
func (h snapshotHost) Go(fn func()) bool         { return h.g.spawn(fn) }
func (h snapshotHost) Stopping() <-chan struct{} { return h.g.node.stopping }
func (h snapshotHost) Fail(err error)            { h.g.node.fail(err) }
func (h snapshotHost) Trim(upTo wire.Slot)       { h.g.loop.Trim(upTo) }
func (h snapshotHost) Covered(upTo wire.Slot)    { h.g.loop.Covered(upTo) }

func (h snapshotHost) Link(to wire.NodeID) flow.State { return h.g.node.links.State(to, h.Now()) }

func (h snapshotHost) Saving(s wire.Slot) {
	h.g.loop.Saving(s)
	h.g.node.noteLogLength()
}

// Send sends a snapshot message directly, bypassing the Paxos core.
func (h snapshotHost) Send(to wire.NodeID, m *wire.Message) {
	n := h.g.node
	m.Group, m.From, m.Chosen = h.g.id, n.c.Node, h.Applied()
	n.links.Send(to, m.Encode(n.c.Cluster))
}

// Restore asks the applier to restore the snapshot and waits for the result.
func (h snapshotHost) Restore(f *snapshot.File) error {
	done := h.g.applier.Restore(f)
	if h.g.driver != nil {
		h.g.driver.applyAll() // a simulation has no applier goroutine
		if len(done) == 0 {   // an earlier item has stopped the node
			return snapshotter.ErrStopping
		}
	}
	err := <-done
	if errors.Is(err, ErrClosed) {
		return snapshotter.ErrStopping
	}
	return err
}
