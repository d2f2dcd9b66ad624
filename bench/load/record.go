package load

import (
	"runtime"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// latencyMax is the largest value that a histogram holds. Larger or negative samples are clamped and counted.
const latencyMax = int64(time.Hour)

// NewHistogram returns a histogram of the kind used for all latencies: 1 ns to 1 h, with three significant digits.
func NewHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, latencyMax, 3) }

// put records v in h, n times. It returns false if v was out of range and had to be clamped.
func put(h *hdrhistogram.Histogram, v int64, n int) bool {
	in := min(max(v, 0), latencyMax)
	if err := h.RecordValues(in, int64(n)); err != nil {
		panic("BUG: load: " + err.Error())
	}
	return in == v
}

// recorder holds one worker's measurements. While the worker runs, other goroutines may access only the atomic fields.
//
// The recorder assigns operations to the measurement window in two ways. Latencies and failure counts cover the
// operations that were due within the window, whenever they completed; these are called measured operations. Throughput
// and intervals count operations by when they completed. The two views agree in a steady state, but after a fault each
// shows something that the other hides.
type recorder struct {
	run *run

	response *hdrhistogram.Histogram // time from due to acknowledged, for operations due within the measurement window
	service  *hdrhistogram.Histogram // time from sent to acknowledged
	lag      *hdrhistogram.Histogram // time from due to sent; open loop only
	read     *hdrhistogram.Histogram // response times of reads; nil if the load has none
	write    *hdrhistogram.Histogram // response times of writes; nil if the load has no reads
	own      *hdrhistogram.Histogram // the part of lag that the generator caused itself; open loop only

	ops      uint64 // operations acknowledged within the window
	drained  uint64 // operations acknowledged after the window
	last     int64  // time of the last acknowledgement
	failed   uint64 // failed operations that were due within the window
	unknown  uint64 // operations with an unknown outcome that were due within the window
	outRange uint64 // clamped samples
	refused  uint64 // commands that the state machine rejected
	lookups  Lookups
	errors   map[string]uint64 // number of failed and unknown operations, by error message

	warmupUnanswered uint64 // operations that were due in the warm-up, and were never acknowledged

	// live holds the statistics for the current interval. Two goroutines share it without a lock, and each takes
	// ownership by swapping the pointer. The worker leaves nil here while it records completions, and then puts the
	// statistics back. At the end of an interval, run.interval exchanges them for empty ones, retrying while it finds
	// nil. This way the worker never waits.
	live atomic.Pointer[phaseStats]
	held *phaseStats // the value taken from live by the begin method, until the end method puts it back

	outstanding aligned.Int64 // operations in flight
	backlog     aligned.Int64 // operations that are due but have no outcome yet
	ended       atomic.Bool   // the worker has issued all of its operations
}

// intervalStats counts the operations that completed in one interval.
type intervalStats struct {
	response             *hdrhistogram.Histogram
	ops, failed, unknown uint64
}

// phaseStats keeps the operations that completed during the warm-up apart from the later ones. An interval that is
// closed late would otherwise move operations across the start of measurement.
type phaseStats struct{ warmup, measured intervalStats }

func newPhaseStats() *phaseStats {
	return &phaseStats{intervalStats{response: NewHistogram()}, intervalStats{response: NewHistogram()}}
}

// of returns the statistics for operations that completed at the given time.
func (p *phaseStats) of(r *run, at int64) *intervalStats {
	if at < r.measure.Load() {
		return &p.warmup
	}
	return &p.measured
}

// take moves the operations of from to p.
func (p *intervalStats) take(from *intervalStats) {
	if from.ops > 0 {
		merge(p.response, from.response)
		runtime.Gosched() // a merge takes up to a millisecond, so let the workers run
	}
	p.ops, p.failed, p.unknown = p.ops+from.ops, p.failed+from.failed, p.unknown+from.unknown
	from.reset()
}

func (p *intervalStats) reset() {
	if p.ops > 0 {
		p.response.Reset()
	}
	p.ops, p.failed, p.unknown = 0, 0, 0
}

func newRecorder(r *run) *recorder {
	rec := &recorder{run: r, response: NewHistogram(), service: NewHistogram(), errors: make(map[string]uint64)}
	if r.open {
		rec.lag, rec.own = NewHistogram(), NewHistogram()
	}
	if r.config.mayRead() {
		rec.read, rec.write = NewHistogram(), NewHistogram()
	}
	rec.live.Store(newPhaseStats())
	return rec
}

func (r *recorder) begin() { r.held = r.live.Swap(nil) }

func (r *recorder) end() {
	r.live.Store(r.held)
	r.held = nil
}

// swap returns the current interval's statistics and installs the given empty ones in their place.
func (r *recorder) swap(empty *phaseStats) *phaseStats {
	for {
		if p := r.live.Load(); p != nil && r.live.CompareAndSwap(p, empty) {
			return p
		}
		runtime.Gosched() // the worker is recording completions
	}
}

// record adds a completed submission. It must be called between begin and end.
func (r *recorder) record(f *submission) {
	switch interval := r.held.of(r.run, f.done); f.outcome {
	case Done:
		r.recordDone(f, interval)
		return
	case Failed:
		interval.failed += uint64(f.count)
		r.failed += r.measured(f)
	case Unknown:
		interval.unknown += uint64(f.count)
		r.unknown += r.measured(f)
	}
	r.warmupUnanswered += uint64(r.firstMeasured(f))
	if n := r.measured(f); f.err != nil && n > 0 {
		text := f.err.Error()
		if _, known := r.errors[text]; known || len(r.errors) < errorsMax {
			r.errors[text] += n
		}
	}
}

// abandoned adds a submission that was still in flight when the run ended.
func (r *recorder) abandoned(f *submission) {
	r.begin()
	r.held.of(r.run, r.run.now()).unknown += uint64(f.count)
	r.unknown += r.measured(f)
	r.warmupUnanswered += uint64(r.firstMeasured(f))
	r.end()
}

// measured returns how many of a submission's operations were due within the window.
func (r *recorder) measured(f *submission) uint64 { return uint64(f.count - r.firstMeasured(f)) }

func (r *recorder) firstMeasured(f *submission) int { return f.firstMeasured(r.run.measure.Load()) }

func (r *recorder) recordDone(f *submission, interval *intervalStats) {
	interval.ops += uint64(f.count)
	r.last = max(r.last, f.done)
	switch {
	case f.done < r.run.measure.Load():
	case f.done < r.run.stop.Load():
		r.ops += uint64(f.count)
	default:
		r.drained += uint64(f.count)
	}
	r.refused += uint64(f.refused)
	r.lookups.add(f.lookups)
	r.run.timeline.add(f.done, f.count)
	if r.run.open {
		r.recordOpen(f, interval)
		return
	}
	r.run.timeline.due(f.sent, f.done)
	put(interval.response, f.done-f.sent, f.count)
	if f.round < r.run.measure.Load() {
		return
	}
	r.keep(r.response, f.done-f.sent, f.count)
	r.keep(r.service, f.done-f.sent, f.count)
	if r.read != nil {
		put(r.read, f.done-f.sent, f.reads)
		put(r.write, f.done-f.sent, f.writes())
	}
}

// recordOpen records an open-loop submission, in which each operation has its own due time.
func (r *recorder) recordOpen(f *submission, interval *intervalStats) {
	from, kinds := r.firstMeasured(f), f.readCursor()
	for i, due := range f.intended {
		if i == 0 || !r.run.timeline.sameBucket(due, f.intended[i-1]) {
			r.run.timeline.due(due, f.done)
		}
		put(interval.response, f.done-due, 1)
		kind := r.write
		if kinds.isRead(uint32(i)) {
			kind = r.read
		}
		if i >= from {
			r.keep(r.response, f.done-due, 1)
			r.keep(r.lag, f.sent-due, 1)
			if kind != nil {
				put(kind, f.done-due, 1)
			}
		}
	}
	if n := f.count - from; n > 0 {
		r.keep(r.service, f.done-f.sent, n)
	}
}

// ownLag records the delay that the generator itself added to a submission's operations, which is the time from when an
// operation could have been sent until it was sent.
//
// An operation can be sent once it is due and the client is below its in-flight limit. The parameter freed is when a
// reply last brought the client below that limit. A slightly stale clock reading can make the delay negative, which
// counts as zero.
func (r *recorder) ownLag(f *submission, freed int64) {
	for _, due := range f.intended[r.firstMeasured(f):] {
		r.keep(r.own, max(f.sent-max(due, freed), 0), 1)
	}
}

func (r *recorder) keep(h *hdrhistogram.Histogram, v int64, n int) {
	if !put(h, v, n) {
		r.outRange += uint64(n)
	}
}

// errorsMax is the maximum number of distinct error messages that a recorder keeps.
const errorsMax = 16
