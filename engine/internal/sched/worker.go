package sched

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/batching"
)

const (
	// roundMax is the most loops whose output waits for one flush. A longer round would save few writes, and would leave
	// the disk and the peers idle in the meantime.
	roundMax = 256

	// timersMax is the most loops of a node that are stepped for their deadlines in one Config.Tick. Otherwise thousands of
	// simultaneous elections would overload the node and none would finish. Half of this budget goes to the loops with the
	// lowest indexes. All nodes thus advance the same groups, which lets those groups finish their elections. The other
	// half goes to the remaining loops in rotation.
	timersMax = 512

	// burstYields bounds the number of times that awaitBurst yields.
	burstYields = 64

	// rescanMax is the most loops for which a worker finds the exact next deadline each time before it sleeps.
	rescanMax = 64
)

// worker runs some of a Scheduler's loops. In each round, it steps the loops that have events, then those whose deadline
// has passed, and then flushes them all.
type worker struct {
	c      Config
	budget int // this worker's share of timersMax

	// ready lists the loops that have events. A loop is woken at most once between two of its steps, which bounds the
	// list.
	ready *batching.Mailbox[int]

	// mu guards the remaining fields and the loops. The worker releases it only while it sleeps, for runHere.
	mu    sync.Mutex
	timer *time.Timer
	armed int64 // when the timer fires

	loops     []Loop
	deadlines []int64 // indexed like loops
	earliest  int64   // Invariant: no deadline is earlier
	paused    int64   // after the budget has run out, deadlines wait until this time
	cursor    int     // where the rotation over the overdue loops continues

	woken, more []int // the entries taken from ready
	stepped     []int // loops that wait for the flush
	failed      bool
}

func newWorker(c Config, budget int) *worker {
	return &worker{c: c, budget: budget, ready: batching.NewMailbox[int](1, 1), earliest: Never}
}

func (w *worker) run(loops []Loop, stop <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.start(loops)
	w.timer, w.armed = time.NewTimer(Never), Never
	defer w.timer.Stop()
	for !w.failed {
		w.arm()
		w.mu.Unlock()
		stopped, fired := false, false
		select {
		case <-stop:
			stopped = true
		case <-w.ready.Wait():
		case <-w.timer.C:
			fired = true
		}
		w.mu.Lock()
		if fired {
			w.armed = Never
		}
		if w.failed = w.failed || stopped; !w.failed {
			w.round()
		}
	}
	w.ready.Close()
	for _, l := range loops {
		l.Shutdown()
	}
}

// arm sets the timer to the earliest deadline.
func (w *worker) arm() {
	if at := w.wakeAt(); at != w.armed {
		w.armed = at
		w.timer.Reset(time.Duration(at - w.c.Now()))
	}
}

// runHere steps and flushes the worker's only loop. If it returns false, the worker must be woken.
func (w *worker) runHere() bool {
	if !w.mu.TryLock() {
		return false
	}
	defer w.mu.Unlock()
	if len(w.loops) != 1 || w.failed {
		return false
	}
	w.step(0, false)
	w.flush()
	w.arm()
	return !w.failed
}

// start gives every loop its first step.
func (w *worker) start(loops []Loop) {
	w.loops, w.deadlines = loops, make([]int64, len(loops))
	for i := range loops {
		w.step(i, false)
	}
	w.flush()
}

// wakeAt returns the time at which the worker must run a round even if no loop is woken.
func (w *worker) wakeAt() int64 {
	if len(w.loops) <= rescanMax { // a follower's deadline moves with each heartbeat, and should not cause a wakeup
		w.earliest = slices.Min(w.deadlines)
	}
	return max(w.earliest, w.paused)
}

func (w *worker) round() {
	w.woken = w.ready.Swap(w.woken)
	w.awaitBurst()
	for _, i := range w.woken {
		w.step(i, false)
	}
	if now := w.c.Now(); now >= max(w.earliest, w.paused) {
		w.stepOverdue(now)
	}
	w.flush()
}

// awaitBurst lets a burst of proposals finish arriving before a leader cuts a batch, by yielding as long as the queues
// keep growing. Otherwise the first commands of a burst would get a slot to themselves, which costs far more than the
// wait. A burst of reads shares one quorum round in the same way.
//
// awaitBurst stops yielding once a tick has passed. If other goroutines occupy the CPUs, a yield takes so long that
// even a light load adds to the queues during each one.
func (w *worker) awaitBurst() {
	i := slices.IndexFunc(w.woken, func(i int) bool { return w.loops[i].ExpectsBursts() })
	if i < 0 {
		return
	}
	leader := w.loops[w.woken[i]]
	waiting := func() int {
		others, _ := w.ready.Len()
		return others + leader.Waiting()
	}
	before := waiting()
	deadline := w.c.Now() + int64(w.c.Tick)
	for range burstYields {
		runtime.Gosched()
		after := waiting()
		if after == before || w.c.Now() >= deadline {
			break
		}
		before = after
	}
	w.more = w.ready.Swap(w.more)
	w.woken = append(w.woken, w.more...)
}

// stepOverdue steps the loops whose deadline has passed, as far as the budget allows.
func (w *worker) stepOverdue(now int64) {
	// pass steps up to most overdue loops from index i on. It returns where it stopped and the unused part of most.
	pass := func(i, most int) (int, int) {
		for ; i < len(w.loops) && most > 0; i++ {
			if w.deadlines[i] <= now {
				w.step(i, true)
				most--
			}
		}
		return i, most
	}
	first, left := pass(0, w.budget/2)
	resume := max(first, w.cursor)
	w.cursor, left = pass(resume, left+w.budget/2)
	if left > 0 {
		w.cursor = 0
	}
	if w.earliest = slices.Min(w.deadlines); first < len(w.loops) && w.earliest <= now {
		w.paused = now + int64(w.c.Tick)
	}
}

func (w *worker) step(i int, timer bool) {
	l := w.loops[i]
	if w.failed = w.failed || !l.Step(timer); w.failed {
		return
	}
	w.deadlines[i] = l.Deadline()
	w.earliest = min(w.earliest, w.deadlines[i])
	if w.stepped = append(w.stepped, i); len(w.stepped) == roundMax {
		w.flush()
	}
}

func (w *worker) flush() {
	for _, i := range w.stepped {
		w.loops[i].Flush()
	}
	w.stepped = w.stepped[:0]
}
