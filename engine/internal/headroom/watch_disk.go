package headroom

import (
	"os"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/duty"
)

// diskWatch measures the node's disk, and makes the log and the snapshots give space back when it is scarce.
type diskWatch struct {
	c       Config
	gauge   Gauge
	ballast Ballast
	peaks   []int64 // each group's largest size since it was last asked to free space
	freedAt time.Time

	last    Disk   // zero if the disk cannot be measured
	urgedAt uint64 // the bytes that the log had written when freeing was last urgent
}

// busyGroups is the most groups that share the limit on the log. If more are busy, package monitor bounds their total.
const busyGroups = 8

// urgeEvery is the amount of log after which a node whose disk drains commits or takes snapshots again.
const urgeEvery = 1 << 20

func (w *diskWatch) step(n *duty.Node) {
	volumes := w.volumes(n)
	d, ok := volumes.Fullest()
	if !ok {
		w.last = Disk{}
		return
	}
	if home := volumes.Of(w.c.Dir); !home.Exhausted() {
		w.ballast.Keep(*home)
	} else if w.ballast.Shrink() {
		n.Log.Warn("the disk is full: this node has shortened its file \"ballast\", so that data can still be deleted",
			"do", "if that is not enough, stop what fills the disk and restart this node, which frees the rest")
	}
	if d.Free < d.Reading().Warning {
		d.Free += min(w.snapshotsInProgress(n), d.Snapshot)
	}
	wasFull := w.gauge.Full
	w.gauge.Update(d.Reading(), n.Log)
	limit := d.LogLimit(w.gauge.Scarce)
	n.WAL.LimitSegments(SegmentLimit(limit))
	reserve := volumes.Of(w.c.SnapshotDir).Reading().Reserve
	groups := int64(min(len(n.Groups), busyGroups))
	for _, g := range n.Groups {
		g.Snapshots.LimitLog((limit + groups - 1) / groups)
		g.Snapshots.SetReserve(reserve)
	}
	urgent, endBackups := w.urgency(d, n.WAL.Stats().Bytes, w.gauge.Full && !wasFull)
	if endBackups && !w.c.WarnOnly {
		for _, g := range n.Groups {
			g.Snapshots.AbortStream()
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
func (w *diskWatch) urgency(d Disk, written uint64, becameFull bool) (urgent, endBackups bool) {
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
func (w *diskWatch) volumes(n *duty.Node) *Volumes {
	v := &Volumes{Space: DiskSpace}
	if w.c.VirtualDisk {
		return v
	}
	stores := v.Of(w.c.StoreDir)
	var sum, largest int64
	for _, g := range n.Groups {
		if g.Store != nil {
			stores.Data += g.Store.Bytes.Load()
			stores.Tables += g.Store.Tables.Load()
			continue
		}
		size := g.Snapshots.Estimate(g.StateBytes())
		sum += size
		largest = max(largest, size)
	}
	snapshots := v.Of(w.c.SnapshotDir)
	snapshots.Data += sum
	snapshots.Snapshot = min(sum, apply.SnapshotsAtOnce*largest)
	v.Of(w.c.LogDir).Log = n.WAL.Stats().Size
	return v
}

// snapshotsInProgress returns the space that comes back when the snapshots that are being written have replaced the old ones.
func (w *diskWatch) snapshotsInProgress(n *duty.Node) (bytes int64) {
	if !savesState(n) {
		return 0
	}
	entries, _ := os.ReadDir(w.c.SnapshotDir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			bytes += info.Size()
		}
	}
	for _, g := range n.Groups {
		bytes -= g.Snapshots.Size()
	}
	return max(bytes, 0)
}

// savesState reports whether a snapshot of a state in memory is being written.
func savesState(n *duty.Node) bool {
	return slices.ContainsFunc(n.Groups, func(g *duty.Group) bool { return g.Store == nil && g.Snapshots.Busy() })
}

// deletedKeyBytes is the least that a deleted key adds to the size of a state.
const deletedKeyBytes = 32

// free removes spare snapshots, and asks for the commits and the snapshots after which deleted data and old log can go.
func (w *diskWatch) free(n *duty.Node, d Disk, logLimit int64, urgent bool) {
	if w.peaks == nil {
		w.peaks = make([]int64, len(n.Groups))
	}
	snapshots := int(w.c.Snapshotting())
	for i, g := range n.Groups {
		size := g.StateBytes()
		if g.Store != nil { // deleted keys must reach the disk in small commits, so that their cost is measured in time
			size = max(size-deletedKeyBytes*int64(g.Applier.Sizes.StateSize().DeletedKeys), 0)
		}
		w.peaks[i] = max(w.peaks[i], size)
		if logLimit == 0 || n.IsAuxiliary() {
			continue
		}
		if urgent { // this lasts until the group can act
			w.peaks[i] = Unlimited
		}
		if snapshots < apply.SnapshotsAtOnce && !g.Snapshots.AffordsFallbacks() && g.Snapshots.DropFallbacks() {
			snapshots++
		}
		if g.Store == nil && (snapshots >= apply.SnapshotsAtOnce || !canSnapshot(g, d.Free)) {
			continue
		}
		shrunk := w.peaks[i]-size > min(size/8, d.Free/8/int64(len(n.Groups)))
		switch {
		case !shrunk:
			continue
		case g.Store != nil:
			g.Snapshots.ExpediteCommit()
			g.RetrySnapshot()
		case g.Snapshots.Newest() < g.Applier.Applied():
			g.Applier.Snapshot()
		}
		snapshots++
		w.peaks[i] = size
	}
}

// canSnapshot reports whether a snapshot of a state in memory can begin, and would fit.
func canSnapshot(g *duty.Group, free int64) bool {
	return !g.Snapshots.Busy() && g.Snapshots.Estimate(g.StateBytes()) < free
}
