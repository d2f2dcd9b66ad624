package load

import (
	"time"

	"github.com/paxbench/paxbench/internal/clock"
)

// worker is a goroutine that drives some of the clients.
type worker struct {
	run             *run
	drivers         []*driver
	inbox           inbox
	alarm           clock.Alarm
	rec             *recorder
	historyRecorder *historyRecorder // nil if no history is recorded

	outstanding int // operations in flight, over all of this worker's clients
	woken       int64
	gaveUp      bool
	// inflightNanos is the integral of outstanding over the window. Samples would beat with any period of the system or
	// the machine, such as a CPU quota's.
	inflightNanos float64

	// In a plain closed loop, a client can send only after one of its operations has completed or its backoff has
	// ended. Until the time visitAll, step therefore visits only the clients in completed.
	completed []*driver
	visitAll  int64
}

// quantum is the minimum time between two timer wake-ups of a worker. At high rates it delays operations by up to this
// much, which shows in Result.Lag. Waking more often would take too much CPU time from servers on the same machine.
const quantum = 50 * time.Microsecond

func newWorker(r *run, number, workers int, targets []Target) *worker {
	w := &worker{run: r, rec: newRecorder(r), historyRecorder: newHistoryRecorder(r)}
	w.inbox.wake = make(chan struct{}, 1)
	groups := len(targets) / r.config.Own()
	for k, i := range r.config.workerClients(number, workers, r.config.Own()) {
		w.drivers = append(w.drivers, newDriver(w, r.config.Part.First+i, targets[i*groups:(i+1)*groups]))
		if r.config.Conflict.On && k%2 == 1 {
			w.drivers[k-1].pair(w.drivers[k])
		}
	}
	return w
}

// loop runs until the worker's clients have issued and completed all operations, or until the run is aborted.
func (w *worker) loop() {
	if w.run.config.timers {
		w.alarm = clock.NewTimerAlarm(w.inbox.poke)
	} else {
		w.alarm = clock.NewAlarm(w.inbox.poke)
	}
	defer w.alarm.Close()
	for {
		next, over := w.step()
		if over {
			return
		}
		if w.inbox.head.Load() != nil {
			continue
		}
		if next != never {
			w.alarm.Set(time.Duration(max(next, w.woken+int64(quantum)) - w.run.now()))
		}
		select {
		case <-w.inbox.wake:
		case <-w.run.aborted:
			return
		}
	}
}

// step records completed operations and issues new ones. next is the time at which step must run again even if nothing
// completes. over is true when the worker has finished.
func (w *worker) step() (next int64, over bool) {
	inflight := w.outstanding
	w.collect()
	now := w.run.now()
	stop := w.run.stop.Load()
	if elapsed := min(now, stop) - max(w.woken, w.run.measure.Load()); elapsed > 0 {
		w.inflightNanos += float64(inflight) * float64(elapsed)
	}
	w.woken = now
	var backlog uint64
	next, drivers, ended := int64(never), w.drivers, true
	if now < min(w.visitAll, stop) {
		next, drivers, ended = w.visitAll, w.completed, false
	}
	for _, d := range drivers {
		next = min(next, d.issue(now))
		ended = ended && d.ended
		if w.run.open {
			backlog += d.backlog(now, stop)
		}
	}
	w.completed = w.completed[:0]
	if !w.run.open {
		backlog = uint64(w.outstanding)
		if !w.run.limited && !w.run.config.Conflict.On {
			w.visitAll = next
		}
	}
	w.rec.outstanding.Store(int64(w.outstanding))
	w.rec.backlog.Store(int64(backlog))
	w.rec.ended.Store(ended)
	if w.run.giveUp.Load() {
		w.closeTargets()
	}
	return next, ended && w.outstanding == 0
}

// collect records all completed submissions. It acquires the interval statistics and the ledger lock once for the
// entire batch.
func (w *worker) collect() {
	f := w.inbox.drain()
	if w.run.workload != nil {
		f = w.check(f)
	}
	if f == nil {
		return
	}
	w.rec.begin()
	w.run.ledgerMu.Lock()
	for f != nil {
		next := f.next
		f.next = nil
		w.rec.record(f)
		w.run.recordKinds(f, f.done, f.outcome == Done)
		w.run.recordClasses(f, f.outcome == Done)
		w.historyRecorder.record(f)
		if !f.query {
			w.run.ledger.record(f)
		}
		if n := len(w.completed); n == 0 || w.completed[n-1] != f.driver {
			w.completed = append(w.completed, f.driver)
		}
		f.driver.finishSubmission(f)
		f = next
	}
	w.run.ledgerMu.Unlock()
	w.rec.end()
}

// closeTargets closes the targets of clients that still have operations in flight, which forces those operations to
// complete.
func (w *worker) closeTargets() {
	if w.gaveUp {
		return
	}
	w.gaveUp = true
	for _, d := range w.drivers {
		d.giveUp()
		if d.outstanding > 0 {
			for i := range d.groups {
				go d.groups[i].target.Close()
			}
		}
	}
}

// abandon records all operations still in flight as unknown. It is called by the control goroutine after the worker has
// returned.
func (w *worker) abandon() {
	for _, d := range w.drivers {
		for _, f := range d.submissions {
			if f.state.CompareAndSwap(inFlight, abandoned) {
				w.rec.abandoned(f)
				w.run.recordKinds(f, w.run.now(), false)
				w.run.recordClasses(f, false)
				w.historyRecorder.abandoned(f, w.run.now())
				if !f.query {
					// Record the writes as unknown. Their keys are known, but their sequence numbers are not, because
					// the target reports sequence numbers only when a submission completes.
					lost := submission{outcome: Unknown, count: f.count, reads: f.reads, stamp: f.stamp, keys: f.keys,
						group: f.group}
					w.run.ledger.record(&lost)
				}
			}
			for f.state.Load() == completing { // Complete is running and will add f to the inbox
				w.collect()
			}
		}
		d.giveUp()
	}
}
