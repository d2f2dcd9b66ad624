// Package sched decides when and on which goroutine the work of a node's groups runs. It knows nothing about that work.
package sched

import (
	"runtime"
	"time"
)

// Loop is a group's replication loop, as seen by the scheduler.
type Loop interface {
	// Wait returns a channel that receives a token when events may be queued.
	Wait() <-chan struct{}
	// Waiting returns the number of queued events and commands.
	Waiting() int
	// Leading reports whether the loop builds batches.
	Leading() bool
	// Step runs one iteration. It returns false if the loop must shut down.
	Step(tick bool) bool
	// Deadline returns the time at which Step must run even if no event arrives.
	Deadline() (nanos int64, ok bool)
	// Shutdown fails the pending requests.
	Shutdown()
}

// Run runs l until stop is closed, and ticks it at the given interval. If the interval is 0, the caller delivers the
// ticks. now is the clock of the loop's deadlines.
func Run(l Loop, interval time.Duration, now func() int64, stop <-chan struct{}) {
	defer l.Shutdown()
	var ticks <-chan time.Time
	if interval > 0 {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		ticks = ticker.C
	}
	delay := time.NewTimer(time.Hour)
	delay.Stop()
	defer delay.Stop()
	for tick := false; l.Step(tick); {
		if at, ok := l.Deadline(); ok {
			delay.Reset(time.Duration(max(at-now(), 0)))
		}
		tick = false
		select {
		case <-stop:
			return
		case <-l.Wait():
			awaitBurst(l)
		case <-ticks:
			// The channel buffers at most one tick. A long pause (SIGSTOP, a slow iteration) therefore produces a
			// single tick, not a burst that would start an election before the mailbox is read.
			tick = true
		case <-delay.C:
		}
	}
}

// burstYields bounds the number of times that awaitBurst yields.
const burstYields = 64

// awaitBurst lets a burst of proposals finish arriving before the leader cuts a batch, by yielding as long as the queue
// keeps growing. Otherwise the first commands of a burst would get a slot to themselves, which costs far more than the
// wait.
func awaitBurst(l Loop) {
	if !l.Leading() {
		return
	}
	for n, i := l.Waiting(), 0; i < burstYields; i++ {
		runtime.Gosched()
		now := l.Waiting()
		if now == n {
			return
		}
		n = now
	}
}
