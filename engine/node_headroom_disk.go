package engine

import (
	"os"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/internal/base/hidden"
)

// diskWatch measures the node's disk, and makes the log and the snapshots give space back when it is scarce.
type diskWatch struct {
	gauge   headroom.Gauge
	ballast headroom.Ballast
	peaks   []int64 // each group's largest size since it was last asked to free space
	freedAt time.Time

	last    headroom.Disk // zero if the disk cannot be measured
	urgedAt uint64        // the bytes that the log had written when freeing was last urgent
}

// makeRoomToStart frees what it can on a full disk. The log must be open, but not replayed yet.
func (w *diskWatch) makeRoomToStart(n *Node) {
	if d, ok := n.volumes().Fullest(); ok && d.Critical() {
		w.releaseBallast(n)
		hidden.In(n.wal).LimitSegments(headroom.SegmentLimit(d.LogLimit(true)))
	}
}

func (w *diskWatch) releaseBallast(n *Node) {
	if w.ballast.Release() {
		n.log.Warn("the disk is full: this node has removed its file \"ballast\", so that data can still be deleted")
	}
}

// busyGroups is the most groups that share the limit on the log. If more are busy, Node.vacate bounds their total.
const busyGroups = 8

// urgeEvery is the amount of log after which a node whose disk drains commits or takes snapshots again.
const urgeEvery = 1 << 20

func (w *diskWatch) step(n *Node) {
	volumes := n.volumes()
	d, ok := volumes.Fullest()
	if !ok {
		w.last = headroom.Disk{}
		return
	}
	if home := volumes.Of(n.c.Dir); !home.Exhausted() {
		w.ballast.Keep(*home)
	} else if w.ballast.Shrink() {
		n.log.Warn("the disk is full: this node has shortened its file \"ballast\", so that data can still be deleted",
			"do", "if that is not enough, stop what fills the disk and restart this node, which frees the rest")
	}
	if d.Free < d.Reading().Warning {
		d.Free += min(n.snapshotsInProgress(), d.Snapshot)
	}
	wasFull := w.gauge.Full
	w.gauge.Update(d.Reading(), n.log)
	limit := d.LogLimit(w.gauge.Scarce)
	hidden.In(n.wal).LimitSegments(headroom.SegmentLimit(limit))
	reserve := volumes.Of(n.c.snapDir()).Reading().Reserve
	groups := int64(min(len(n.groups), busyGroups))
	for _, g := range n.groups {
		g.snapshots.LimitLog((limit + groups - 1) / groups)
		g.snapshots.SetReserve(reserve)
	}
	urgent, endBackups := w.urgency(d, n.wal.Stats().Bytes, w.gauge.Full && !wasFull)
	if endBackups && !n.c.ShortageWarnOnly {
		for _, g := range n.groups {
			g.snapshots.AbortStream()
		}
	}
	if urgent || time.Since(w.freedAt) >= time.Second/2 {
		w.freedAt = time.Now()
		w.free(n, d, limit, urgent)
	}
}

// urgency records a measurement, and reports whether space must be freed at once. That includes the first step in which the
// disk drains, because the throttle then needs seconds to pass urgeEvery. A backup keeps the garbage of the writes since it
// began, so it must end if they continue on a critical disk.
func (w *diskWatch) urgency(d headroom.Disk, written uint64, becameFull bool) (urgent, endBackups bool) {
	due := d.Draining() && written-w.urgedAt >= urgeEvery
	endBackups = due && d.Critical() && w.last.Critical()
	urgent = due || becameFull
	if urgent {
		w.urgedAt = written
	}
	w.last = d
	return urgent, endBackups
}

// volumes measures the node's disks, with what it has and needs on each.
func (n *Node) volumes() *headroom.Volumes {
	v := &headroom.Volumes{Space: diskSpace}
	if n.c.FS != nil { // the real disks are irrelevant
		return v
	}
	stores := v.Of(n.c.settings().StoreDir(1))
	var sum, largest int64
	for _, g := range n.groups {
		if g.store != nil {
			stores.Data += g.store.Bytes.Load()
			stores.Tables += g.store.Tables.Load()
			continue
		}
		size := g.snapshots.Estimate(g.stateBytes())
		sum += size
		largest = max(largest, size)
	}
	snapshots := v.Of(n.c.snapDir())
	snapshots.Data += sum
	snapshots.Snapshot = min(sum, apply.SnapshotsAtOnce*largest)
	v.Of(n.c.walDir()).Log = n.wal.Stats().Size
	return v
}

// snapshotsInProgress returns the space that comes back when the snapshots that are being written have replaced the old ones.
func (n *Node) snapshotsInProgress() (bytes int64) {
	if !n.savesState() {
		return 0
	}
	entries, _ := os.ReadDir(n.c.snapDir())
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			bytes += info.Size()
		}
	}
	for _, g := range n.groups {
		bytes -= g.snapshots.Size()
	}
	return max(bytes, 0)
}

// savesState reports whether a snapshot of a state in memory is being written.
func (n *Node) savesState() bool {
	return slices.ContainsFunc(n.groups, func(g *Group) bool { return g.store == nil && g.snapshots.Busy() })
}

// deletedKeyBytes is the least that a deleted key adds to the size of a state.
const deletedKeyBytes = 32

// free removes spare snapshots, and asks for the commits and the snapshots after which deleted data and old log can go.
func (w *diskWatch) free(n *Node, d headroom.Disk, logLimit int64, urgent bool) {
	if w.peaks == nil {
		w.peaks = make([]int64, len(n.groups))
	}
	snapshots := int(n.snapshotting.Load())
	for i, g := range n.groups {
		size := g.stateBytes()
		if g.store != nil { // deleted keys must reach the disk in small commits, so that their cost is measured in time
			size = max(size-deletedKeyBytes*int64(g.applier.StateSize().DeletedKeys), 0)
		}
		w.peaks[i] = max(w.peaks[i], size)
		if logLimit == 0 || n.c.auxiliary() {
			continue
		}
		if urgent { // this lasts until the group can act
			w.peaks[i] = headroom.Unlimited
		}
		if snapshots < apply.SnapshotsAtOnce && !g.snapshots.AffordsFallbacks() && g.snapshots.DropFallbacks() {
			snapshots++
		}
		if g.store == nil && (snapshots >= apply.SnapshotsAtOnce || !g.canSnapshot(d.Free)) {
			continue
		}
		shrunk := w.peaks[i]-size > min(size/8, d.Free/8/int64(len(n.groups)))
		switch {
		case !shrunk:
			continue
		case g.store != nil:
			g.snapshots.ExpediteCommit()
			g.applier.RetrySnapshot(g.loop.LogBytes(), g.applier.Applied())
		case g.snapshots.Newest() < g.applier.Applied():
			g.applier.Snapshot()
		}
		snapshots++
		w.peaks[i] = size
	}
}

// canSnapshot reports whether a snapshot of a state in memory can begin, and would fit.
func (g *Group) canSnapshot(free int64) bool {
	return !g.snapshots.Busy() && g.snapshots.Estimate(g.stateBytes()) < free
}
