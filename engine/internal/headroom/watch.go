package headroom

import (
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/duty"
	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// A node measures its resources in every step, or once in idleSteps if it is idle or has ampleRoom.
const (
	stepInterval = 50 * time.Millisecond
	idleSteps    = 20
	ampleRoom    = 1 << 30
)

// Watch measures a node's memory and disk, frees what it can, and passes the node's capacity to ceilings.
type Watch struct {
	n         *duty.Node
	ceilings  ceilings
	resources atomic.Pointer[[]adminapi.Resource]

	// The caller of Step owns these fields.
	memory   memoryWatch
	disk     diskWatch
	trend    Trend
	appended uint64 // the bytes that the log had written at the last step
	quiet    int    // steps since the log was last written
	steps    int
}

// Config holds the settings and the inputs of a Watch.
type Config struct {
	WarnOnly bool // see engine.Config.ShortageWarnOnly

	Dir, LogDir, SnapshotDir, StoreDir string
	VirtualDisk                        bool // the files are not on the machine's disks

	Time         func() (unixNano int64, ok bool) // see duty.QuorumClock.Now
	Snapshotting func() int32                     // the number of snapshots being written
}

// NewWatch returns the watch of a node. It measures nothing until Step or Run is called.
func NewWatch(n *duty.Node, c Config) *Watch {
	w := &Watch{n: n}
	w.ceilings.n = n
	w.ceilings.time = c.Time
	w.memory.warnOnly = c.WarnOnly
	w.memory.gauge.Name = adminapi.ResourceMemory
	w.disk.c = c
	w.disk.gauge.Name = adminapi.ResourceDisk
	w.disk.ballast = NewBallast(c.Dir)
	return w
}

// Run calls Step until the node stops.
func (w *Watch) Run() { await.Every(w.n.Stopping, stepInterval, w.Step) }

// Simulate takes the place of Step in a simulation. capacity is the size to which the stores may grow.
func (w *Watch) Simulate(capacity int64) {
	w.ceilings.step(Report{Capacity: min(capacity, Unlimited)})
	if capacity == Critical {
		for _, g := range w.n.Groups {
			g.Snapshots.DropFallbacks()
		}
	}
}

// Step measures and acts once. Calls must not overlap.
func (w *Watch) Step() {
	n := w.n
	w.quiet++
	if appended := n.WAL.Stats().Bytes; appended != w.appended {
		w.appended = appended
		w.quiet = 0
	}
	routine := w.steps%idleSteps == 0
	w.steps++
	busy := w.quiet < idleSteps || w.memory.saving || w.ceilings.throttle.Overdrawn()
	if !routine && !busy {
		return
	}
	inMemory, onDisk := stateSizes(n)
	w.trend.Step(inMemory + onDisk)
	holdsState := slices.ContainsFunc(n.Groups, func(g *duty.Group) bool { return g.Store == nil })
	if routine || holdsState && w.memory.gauge.Room() < ampleRoom {
		w.memory.measure(n, inMemory, holdsState)
		w.publish()
	}
	w.memory.save(n)
	if routine || w.disk.gauge.Room() < ampleRoom {
		w.disk.step(n)
		w.publish()
	}
	own := Report{Capacity: w.capacity(&w.disk.gauge, inMemory+onDisk), Draining: w.disk.last.Draining()}
	if holdsState { // refusing writes saves a store on disk no memory
		own.Capacity = min(own.Capacity, w.capacity(&w.memory.gauge, inMemory+onDisk))
	}
	if w.disk.last.Critical() && onDisk > 0 {
		own.Capacity = Critical
	}
	if w.disk.c.WarnOnly { // asking still makes the leader purge old receipts
		own = Report{Capacity: Unlimited, Asks: own.Capacity != Unlimited}
	}
	w.ceilings.step(own)
}

// capacity returns the Report.Capacity that one resource allows.
func (w *Watch) capacity(g *Gauge, state int64) int64 {
	switch {
	case g.Full:
		return 0
	case g.Scarce, w.trend.Nears(g.Room()):
		return state + g.Room()
	}
	return Unlimited
}

// stateSizes sums the sizes that the state machines report.
func stateSizes(n *duty.Node) (inMemory, onDisk int64) {
	for _, g := range n.Groups {
		if size := int64(g.Applier.Sizes.StateSize().Bytes); g.Store == nil {
			inMemory += size
		} else {
			onDisk += size
		}
	}
	return inMemory, onDisk
}

func (w *Watch) publish() {
	all := []adminapi.Resource{w.memory.gauge.Resource, w.disk.gauge.Resource}
	all = slices.DeleteFunc(all, func(r adminapi.Resource) bool { return r.Size == 0 })
	w.resources.Store(&all)
}

// Resources returns the resources that the node can measure.
func (w *Watch) Resources() []adminapi.Resource {
	if all := w.resources.Load(); all != nil {
		return *all
	}
	return nil
}

// Measure appends the metrics of Resources.
func (w *Watch) Measure(m *measure.List) {
	all := w.Resources()
	add := func(name, help string, value func(adminapi.Resource) int64) {
		for _, r := range all {
			m.Add(measure.Metric{Name: name, Label: "resource", LabelValue: r.Name, Value: float64(value(r)), Help: help})
		}
	}
	add("resource_free_bytes", "Memory or disk space that the node has left. Garbage and the page cache count as free.",
		func(r adminapi.Resource) int64 { return r.Free })
	add("resource_warning_bytes", "Free memory or disk space below which the node warns.",
		func(r adminapi.Resource) int64 { return r.Warning })
	add("resource_reserve_bytes", "Free memory or disk space below which the node asks the store not to grow.",
		func(r adminapi.Resource) int64 { return r.Reserve })
	m.Gauge("groups_refusing_growth", float64(w.GroupsAtCeiling()),
		"Groups that refuse to grow because a quorum is short of memory or disk space.")
}

// Refusal returns the status with which to reject a block of the given size, or StatusOK.
func (w *Watch) Refusal(size int) wire.Status {
	t := &w.ceilings.throttle
	if t.Limits() && !t.Admit(size, int64(w.n.WAL.Stats().Bytes)) {
		return wire.StatusBusy
	}
	return wire.StatusOK
}

// Receive handles a peer's report. It keeps no reference to data.
func (w *Watch) Receive(from wire.NodeID, data []byte) error {
	r, err := Decode(data)
	if err == nil && w.n.Members().Hears(from) {
		w.ceilings.voters.Receive(from, r, w.n.Now())
	}
	return err
}

// GroupsAtCeiling returns the number of groups that refuse to grow.
func (w *Watch) GroupsAtCeiling() (count int) {
	for _, g := range w.n.Groups {
		if ceiling := g.Applier.Sizes.Ceiling(); ceiling != 0 && g.Applier.Sizes.StateSize().Bytes >= ceiling&^upkeep.Strict {
			count++
		}
	}
	return count
}

// MakeRoomToStart frees what it can on a full disk. The log must be open, but not replayed yet.
func (w *Watch) MakeRoomToStart() {
	n := w.n
	if d, ok := w.disk.volumes(n).Fullest(); ok && d.Critical() {
		if w.disk.ballast.Release() {
			n.Log.Warn("the disk is full: this node has removed its file \"ballast\", so that data can still be deleted")
		}
		n.WAL.LimitSegments(SegmentLimit(d.LogLimit(true)))
	}
}
