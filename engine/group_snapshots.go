package engine

import (
	"errors"

	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// newSnapshots makes the keeper of the group's snapshots.
func (g *Group) newSnapshots() *snapshotter.Keeper {
	c, l := &g.node.c, &g.node.limits
	return snapshotter.New(snapshotter.Config{
		FS: c.SnapshotFS, Dir: c.snapDir(), Cluster: c.Cluster, Group: g.id, SizeMax: c.SnapshotMaxSize,
		First: c.firstSnapshotBytes(), Every: c.SnapshotBytes, EveryMax: c.snapshotBytesMax(), Retain: c.RetainBytes, PinMax: pinFactor * c.RetainBytes,
		PieceItems: l.ReceiverItems, PieceBytes: l.ReceiverBytes, Log: g.log,
	}, snapshotHost{g})
}

// firstSnapshotBytes is after how many bytes of log this node writes a group's first snapshot. Each member has another fraction of
// SnapshotBytes. Otherwise all would write each snapshot at the same slot, and every quorum would be slow meanwhile.
func (c *Config) firstSnapshotBytes() int64 {
	var rank int64
	for id := range c.Members {
		if id < c.Node {
			rank++
		}
	}
	return c.SnapshotBytes - c.SnapshotBytes/int64(len(c.Members))*rank
}

// snapshotHost is the group as the keeper of its snapshots sees it (snapshotter.Host).
type snapshotHost struct{ g *Group }

func (h snapshotHost) Now() int64                { return h.g.node.nanotime() }
func (h snapshotHost) Applied() wire.Slot        { return wire.Slot(h.g.applied.Load()) }
func (h snapshotHost) LogBytes() int64           { return h.g.logBytes.Load() }
func (h snapshotHost) Go(fn func()) bool         { return h.g.spawn(fn) }
func (h snapshotHost) Stopping() <-chan struct{} { return h.g.node.stopping }
func (h snapshotHost) Fail(err error)            { h.g.node.fail(err) }
func (h snapshotHost) Trim(upTo wire.Slot)       { h.g.mailbox.PutUrgent(event{kind: eventTrim, slot: upTo}) }

// Send sends a message that the core has no part in.
func (h snapshotHost) Send(to wire.NodeID, m *wire.Message) {
	n := h.g.node
	m.Group, m.From, m.Chosen = h.g.id, n.c.Node, h.Applied()
	n.net.Send(to, m.Encode(n.c.Cluster))
}

// Restore has the applier restore the snapshot, and waits for it.
func (h snapshotHost) Restore(f *snapshot.File) error {
	done := make(chan error, 1)
	h.g.applier.put(applyItem{kind: applyRestore, file: f, done: done})
	if h.g.driver != nil {
		h.g.driver.applyAll() // nobody else would
	}
	err := <-done
	if errors.Is(err, ErrClosed) {
		return snapshotter.ErrStopping
	}
	return err
}

// vacate asks for a snapshot that replaces all of the log. It reports false if the applier has yet to look at an earlier request.
func (g *Group) vacate() bool {
	if g.snapAsked.Swap(true) {
		return false
	}
	g.applier.put(applyItem{kind: applySnapshot, vacate: true})
	return true
}
