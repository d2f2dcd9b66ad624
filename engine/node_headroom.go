package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/paxbench/paxbench/engine/internal/clock"
	"github.com/paxbench/paxbench/engine/internal/headroom"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/base/await"
	"github.com/paxbench/paxbench/internal/base/hidden"
	"github.com/paxbench/paxbench/wire"
)

// A node measures its resources in every step, or once in idleSteps if it is idle or has ampleRoom.
const (
	headroomInterval = 50 * time.Millisecond
	idleSteps        = 20
	ampleRoom        = 1 << 30
)

// headroomWatch connects package headroom to a node. It measures the memory and the disk, and passes the node's capacity
// to ceilings.
type headroomWatch struct {
	n         *Node
	ceilings  ceilings
	resources atomic.Pointer[[]health.Resource]

	// The caller of step owns these fields.
	memory   memoryWatch
	disk     diskWatch
	trend    headroom.Trend
	appended uint64 // the bytes that the log had written at the last step
	quiet    int    // steps since the log was last written
	steps    int
}

func (w *headroomWatch) init(n *Node) {
	w.n = n
	w.ceilings.n = n
	w.memory.gauge.Name = health.ResourceMemory
	w.disk.gauge.Name = health.ResourceDisk
	w.disk.ballast = headroom.NewBallast(n.c.Dir)
}

// enabled reports whether the node watches the machine. A test in virtual time must not depend on that.
func (w *headroomWatch) enabled() bool {
	return w.n.driver == nil && !clock.Virtual() && !hidden.In(&w.n.c).Benchmark
}

// start calls step until the node stops.
func (w *headroomWatch) start() {
	if w.enabled() {
		w.step()
		w.n.background.Go(func() { await.Every(w.n.stopping, headroomInterval, w.step) })
	}
}

func (w *headroomWatch) step() {
	n := w.n
	w.quiet++
	if appended := n.wal.Stats().Bytes; appended != w.appended {
		w.appended = appended
		w.quiet = 0
	}
	routine := w.steps%idleSteps == 0
	w.steps++
	busy := w.quiet < idleSteps || w.memory.saving || w.ceilings.throttle.Overdrawn()
	if !routine && !busy {
		return
	}
	inMemory, onDisk := n.stateSizes()
	w.trend.Step(inMemory + onDisk)
	holdsState := slices.ContainsFunc(n.groups, func(g *Group) bool { return g.store == nil })
	if routine || holdsState && w.memory.gauge.Room() < ampleRoom {
		w.memory.measure(n, inMemory, holdsState)
		w.publish()
	}
	w.memory.save(n)
	if routine || w.disk.gauge.Room() < ampleRoom {
		w.disk.step(n)
		w.publish()
	}
	own := headroom.Report{Capacity: w.capacity(&w.disk.gauge, inMemory+onDisk), Draining: w.disk.last.Draining()}
	if holdsState { // refusing writes saves a store on disk no memory
		own.Capacity = min(own.Capacity, w.capacity(&w.memory.gauge, inMemory+onDisk))
	}
	if w.disk.last.Critical() && onDisk > 0 {
		own.Capacity = headroom.Critical
	}
	if n.c.ShortageWarnOnly { // asking still makes the leader purge old receipts
		own = headroom.Report{Capacity: headroom.Unlimited, Asks: own.Capacity != headroom.Unlimited}
	}
	w.ceilings.step(own)
}

// capacity returns the headroom.Report.Capacity that one resource allows.
func (w *headroomWatch) capacity(g *headroom.Gauge, state int64) int64 {
	switch {
	case g.Full:
		return 0
	case g.Scarce, w.trend.Nears(g.Room()):
		return state + g.Room()
	}
	return headroom.Unlimited
}

// stateSizes sums the sizes that the state machines report.
func (n *Node) stateSizes() (inMemory, onDisk int64) {
	for _, g := range n.groups {
		if size := int64(g.applier.StateSize().Bytes); g.store == nil {
			inMemory += size
		} else {
			onDisk += size
		}
	}
	return inMemory, onDisk
}

func (w *headroomWatch) publish() {
	all := []health.Resource{w.memory.gauge.Resource, w.disk.gauge.Resource}
	all = slices.DeleteFunc(all, func(r health.Resource) bool { return r.Size == 0 })
	w.resources.Store(&all)
}

// report returns the resources that the node can measure.
func (w *headroomWatch) report() []health.Resource {
	if all := w.resources.Load(); all != nil {
		return *all
	}
	return nil
}

// measure appends the metrics of report.
func (w *headroomWatch) measure(m *measurements) {
	all := w.report()
	add := func(name, help string, value func(health.Resource) int64) {
		for _, r := range all {
			*m = append(*m, Measurement{Name: name, Label: "resource", LabelValue: r.Name, Value: float64(value(r)), Help: help})
		}
	}
	add("resource_free_bytes", "Memory or disk space that the node has left. Garbage and the page cache count as free.",
		func(r health.Resource) int64 { return r.Free })
	add("resource_warning_bytes", "Free memory or disk space below which the node warns.",
		func(r health.Resource) int64 { return r.Warning })
	add("resource_reserve_bytes", "Free memory or disk space below which the node asks the store not to grow.",
		func(r health.Resource) int64 { return r.Reserve })
	m.gauge("groups_refusing_growth", float64(w.n.groupsAtCeiling()),
		"Groups that refuse to grow because a quorum is short of memory or disk space.")
}

// refusal returns the status with which to reject a block of the given size, or StatusOK.
func (n *Node) refusal(size int) wire.Status {
	s := n.waiting.refusal()
	t := &n.headroom.ceilings.throttle
	if s == wire.StatusOK && t.Limits() && !t.Admit(size, int64(n.wal.Stats().Bytes)) {
		return wire.StatusBusy
	}
	return s
}
