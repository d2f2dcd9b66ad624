// Package sched decides when and on which goroutine the work of a node's groups runs. It knows nothing about that work.
//
// A [Scheduler] runs the replication loops, which never block, in rounds on a fixed number of workers. A [Pool] runs work
// that may block, such as calls to state machines. An idle group has no goroutine and no timer.
package sched

import (
	"math"
	"sync"
	"time"
)

// Loop is a group's replication loop, as seen by the scheduler. A method that waits delays all loops of its
// worker. Loops wait only in rare cases, such as saving the identity file at the end of a node's recovery.
type Loop interface {
	// Step runs one iteration. timer is set if the deadline has passed. Step returns false if the node must stop.
	Step(timer bool) bool
	// Flush sends the output of the preceding steps.
	Flush()
	// Deadline returns the time at which Step must run even if no event arrives, or Never.
	Deadline() int64

	// ExpectsBursts reports whether the loop should wait for more events before it builds a batch, and Waiting returns the
	// number of queued events and commands.
	ExpectsBursts() bool
	Waiting() int

	// Shutdown fails the pending requests. No other method is called afterwards.
	Shutdown()
}

// Never is the deadline of a loop that waits only for events.
const Never = math.MaxInt64

// Config configures a Scheduler.
type Config struct {
	Loops   int // number of loops, which are identified by their index
	Workers int // maximum number of goroutines

	Now  func() int64  // the clock of the loops' deadlines, in nanoseconds
	Tick time.Duration // how long loops wait for a burst, or if too many deadlines pass at once
}

// Scheduler runs many loops on a few workers. Each loop always belongs to the same worker, so its steps and its output stay
// in order.
type Scheduler struct {
	workers []*worker
	each    int // number of loops per worker
}

// New returns a Scheduler. Wake may be called at once, but no loop runs before Run.
func New(c Config) *Scheduler {
	// Give each worker a range of consecutive loops. Leadership is assigned round-robin, so with round-robin here too, one
	// worker could get all the groups that the node leads.
	s := &Scheduler{each: (c.Loops + c.Workers - 1) / c.Workers}
	for first := 0; first < c.Loops; first += s.each {
		s.workers = append(s.workers, newWorker(c, max(timersMax*s.each/c.Loops, 2)))
	}
	return s
}

// Wake makes sure that loop i gets a step after this call. It never blocks.
func (s *Scheduler) Wake(i int) { s.workers[i/s.each].ready.PutUrgent(i % s.each) }

// RunHere is like Wake, but steps and flushes the loop on the calling goroutine if its worker is idle and has no other
// loop. Several loops gain more from sharing a flush.
func (s *Scheduler) RunHere(i int) {
	if !s.workers[i/s.each].runHere() {
		s.Wake(i)
	}
}

// Run gives every loop a first step, and runs the loops until stop is closed. It then shuts them down and returns.
func (s *Scheduler) Run(loops []Loop, stop <-chan struct{}) {
	var wg sync.WaitGroup
	for i, w := range s.workers {
		wg.Go(func() { w.run(loops[i*s.each:min((i+1)*s.each, len(loops))], stop) })
	}
	wg.Wait()
}
