package headroom

import (
	"runtime/debug"
	"time"

	"go.uber.org/atomic"
)

// A Collector forces garbage collections while memory is short. An idle process would take minutes to notice that data was
// deleted, and one without GOMEMLIMIT would let garbage exceed its limit. The heap may mostly belong to the embedding
// program, so only the node's own work justifies a collection, unless garbage is about to end the process.
type Collector struct {
	forced int   // collections since the node last did enough work
	last   Work  // its figures at that time
	peak   int64 // the largest size of the state since the last collection
}

// Work describes what a node has done to the heap.
type Work struct {
	State     int64 // the size of the states in memory
	Written   int64 // the bytes that the log has written
	Repacking bool  // a store is still freeing what was deleted
}

// Step starts a collection if one is due.
func (c *Collector) Step(g *Gauge, m *MemoryMeter, w Work) { c.step(g, m, w, collect) }

func (c *Collector) step(g *Gauge, m *MemoryMeter, w Work, collect func(urgent bool) bool) {
	c.peak = max(c.peak, w.State)
	resized := max(w.State-c.last.State, c.last.State-w.State) > m.Used/128
	if resized || w.Written-c.last.Written > m.Used {
		c.forced = 0
		c.last = w
	}
	allowed := c.forced < 2 // the second one frees the buffers and the views that the work still held at the first
	urgent := m.Garbage > g.Reserve/2 && g.Free-m.Garbage < g.Reserve/4
	shrunk := g.Scarce && c.peak-w.State > g.Size/32
	full := g.Full && m.Used > g.Size/8 // otherwise other processes have taken the memory
	worthwhile := allowed && (shrunk || full)
	due := urgent || worthwhile
	if due && collect(urgent) && !w.Repacking {
		c.forced++
		c.peak = w.State
	}
}

// collection spaces the forced collections of all nodes in the process.
var collection struct {
	running atomic.Bool // guards the other fields
	ended   time.Time
	took    time.Duration
}

// collect starts a collection that returns the free pages to the system, unless the last one was too recent.
func collect(urgent bool) (started bool) {
	if collection.running.Swap(true) {
		return false
	}
	pause := max(time.Second, 20*collection.took)
	if urgent {
		pause = 2 * collection.took
	}
	if time.Since(collection.ended) < pause {
		collection.running.Store(false)
		return false
	}
	go func() {
		began := time.Now()
		debug.FreeOSMemory()
		collection.ended = time.Now()
		collection.took = collection.ended.Sub(began)
		collection.running.Store(false)
	}()
	return true
}
