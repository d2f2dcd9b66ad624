package engine

import (
	"os"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/headroom"
)

// diskWatch measures the node's disk, and makes the log and the snapshots give space back when it is scarce.
type diskWatch struct {
	gauge   headroom.Gauge
	ballast headroom.Ballast
	dirs    []string // the directories that may be on different disks
	peaks   []int64  // each group's largest size since it was last asked to free space
	freedAt time.Time

	critical bool // see headroom.Disk.Critical
	pacer    headroom.Pacer
}

// space returns the size and the free space of the fullest disk. The size is 0 if it is unknown.
func (w *diskWatch) space(c *Config) (d headroom.Disk) {
	if c.FS != nil { // the real disks are irrelevant
		return d
	}
	if w.dirs == nil {
		w.dirs = []string{c.walDir(), c.snapDir(), c.settings().StoreDir(1)}
	}
	for _, dir := range w.dirs {
		free, size, err := diskSpace(dir)
		if err == nil && (d.Size == 0 || free < d.Free) {
			d = headroom.Disk{Size: size, Free: free}
		}
	}
	return d
}

// makeRoomToStart frees what it can on a full disk. The log must be open, but not replayed yet.
func (w *diskWatch) makeRoomToStart(n *Node) {
	if d := w.space(&n.c); d.Size != 0 && d.Critical() {
		w.releaseBallast(n)
		n.wal.LimitSegments(headroom.SegmentLimit(d.LogLimit(true)))
	}
}

func (w *diskWatch) releaseBallast(n *Node) {
	if w.ballast.Release() {
		n.log.Warn("the disk is full: this node has removed its file \"ballast\", so that data can still be deleted")
	}
}

func (w *diskWatch) step(n *Node) {
	d := w.space(&n.c)
	if d.Size == 0 {
		w.pacer = headroom.Pacer{}
		return
	}
	n.addDiskUse(&d)
	if d.Exhausted() {
		w.releaseBallast(n)
	} else {
		w.ballast.Keep(d)
	}
	if d.Free < d.Reading().Warning {
		d.Free += min(n.snapshotsInProgress(), d.Snapshot)
	}
	wasFull := w.gauge.Full
	w.gauge.Update(d.Reading(), n.log)
	limit := d.LogLimit(w.gauge.Scarce)
	n.wal.LimitSegments(headroom.SegmentLimit(limit))
	groups := int64(len(n.groups))
	for _, g := range n.groups {
		g.snapshots.LimitLog((limit + groups - 1) / groups)
	}
	w.critical = d.Critical()
	pausing := w.pacer.Step(d, int64(n.wal.Stats().Bytes), n.savesState(), time.Now())
	urgent := pausing || w.gauge.Full && !wasFull
	if urgent || time.Since(w.freedAt) >= time.Second/2 {
		w.freedAt = time.Now()
		w.free(n, d, limit, urgent)
	}
}

// addDiskUse fills in what the node has on its disk, and what it needs.
func (n *Node) addDiskUse(d *headroom.Disk) {
	var sum, largest int64
	for _, g := range n.groups {
		if g.store != nil {
			d.Data += g.store.Bytes.Load()
			d.Tables += g.store.Tables.Load()
			continue
		}
		size := g.snapshots.Estimate(g.stateBytes())
		sum += size
		largest = max(largest, size)
	}
	d.Data += sum
	d.Snapshot = min(sum, apply.SnapshotsAtOnce*largest)
	d.Log = n.wal.Stats().Size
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

// free asks for the commits and the snapshots after which deleted data and old log can go.
func (w *diskWatch) free(n *Node, d headroom.Disk, logLimit int64, urgent bool) {
	if w.peaks == nil {
		w.peaks = make([]int64, len(n.groups))
	}
	logHeld := len(n.groups) > 1 && d.Log > 5*logLimit // by groups that are rarely written
	snapshots := int(n.snapshotting.Load())
	for i, g := range n.groups {
		size := g.stateBytes()
		w.peaks[i] = max(w.peaks[i], size)
		if logLimit == 0 || n.c.auxiliary() {
			continue
		}
		if g.store == nil && (snapshots >= apply.SnapshotsAtOnce || !g.canSnapshot(d.Free)) {
			continue
		}
		shrunk := w.peaks[i]-size > min(size/8, d.Free/8/int64(len(n.groups)))
		switch {
		case logHeld && g.loop.LogBytes() > 0:
			g.applier.Vacate()
		case !urgent && !shrunk:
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
