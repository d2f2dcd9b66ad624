package load

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/paxbench/paxbench/engine/workload"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// run holds the state of one call to Run.
//
// Times are in nanoseconds since base, the start of the load:
//
//	0          measure       stop
//	| warm-up  | measuring   | draining ...
type run struct {
	config *Config
	base   time.Time
	// measure is the time at which measurement starts. With Config.Settle, it is initially the end of the longest
	// allowed warm-up, and is moved earlier once the throughput is steady.
	measure aligned.Int64
	origin  int64 // initial value of measure; times in Config.History are relative to it
	// stop is the time at which the load ends. Operations that are due at or after it are not sent. If only Config.Ops
	// limits the load, stop is the constant never.
	stop    aligned.Int64
	open    bool
	limited bool // Config.Ops is set

	blockSize  int
	blockLimit int
	minRefill  int // see Config.minRefill
	answersFit int // the number of query answers that fit in one frame
	readsFit   int // maximum number of reads per block, so that their values fit in the reply

	workers  []*worker
	timeline *timeline
	sample   *sample // the keys that the history records in full
	ledgerMu sync.Mutex
	ledger   *Ledger
	streams  []Stream // guarded by ledgerMu; nil if timeline says the same
	heatmap  *Heatmap // guarded by ledgerMu; nil without Config.Heatmap
	classes  Classes  // guarded by ledgerMu

	failedByClass map[Class]uint64 // guarded by ledgerMu

	workload *workload.Workload // nil unless the load has one

	giveUp    atomic.Bool   // set when the wait for operations in flight (Config.Drain) has timed out
	aborted   chan struct{} // closed to make the workers return immediately
	abortOnce sync.Once     // closes aborted
	over      chan struct{} // closed when all workers have returned

	// The remaining fields are used only by the goroutine that called Run.
	partial     bool
	known       bool // whether the start time of measurement is final
	settling    settling
	complete    bool          // the load ended because it reached Config.Ops
	spares      []*phaseStats // for each worker, the statistics that it is not recording into
	sum         *phaseStats   // the operations that were collected from the workers, but belong to no interval yet
	begun       int64         // start of the current interval
	intervals   []Interval
	stretches   stretches
	backlogPeak uint64
	backlogEnd  uint64
}

// Run generates the load and returns the measurements. targets must hold one target per client and group, ordered by
// client and then by group.
//
// When ctx is cancelled, Run stops issuing operations, waits up to Config.Drain for those in flight, and marks the
// result as partial. Closing Config.Abort skips that wait. Run closes the targets that still have operations in flight
// when the drain ends, and leaves the others open. If Run returns an error, it has not sent anything, unless the
// workload made an invalid operation.
func Run(ctx context.Context, c Config, targets []Target) (*Result, error) {
	c = c.withDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if len(targets) != c.Targets() {
		return nil, fmt.Errorf("load: %d targets for %d clients and %d groups", len(targets), c.Own(), max(c.Groups, 1))
	}
	r := newRun(&c, targets)
	r.start()
	r.control(ctx)
	if err := r.workloadErr(); err != nil {
		return nil, err
	}
	return r.result(), nil
}

func newRun(c *Config, targets []Target) *run {
	workers := c.Workers
	workers = cmp.Or(workers, runtime.GOMAXPROCS(0))
	workers = min(workers, c.Own())
	if c.Conflict.On {
		workers = min(workers, c.Own()/2)
	}
	length := c.Duration
	length = cmp.Or(length, time.Hour)
	r := &run{
		config: c, origin: int64(c.Warmup + c.Settle), open: c.Rate > 0, limited: c.Ops > 0,
		blockSize: c.blockSize(), blockLimit: c.blockLimit(), minRefill: c.minRefill(),
		answersFit: max(wire.AnswersBytes/(c.Values.Sizes.Max()+32), 1),
		readsFit:   max(wire.BlockBytesMax/(c.Values.Sizes.Max()+32), 1),
		timeline:   newTimeline(c.Warmup + c.Settle + length + c.Drain), ledger: c.newLedger(),
		aborted: make(chan struct{}), over: make(chan struct{}), sum: newPhaseStats(),
		streams: newStreams(c), heatmap: newHeatmap(c), classes: Classes{}, workload: c.newWorkload(),
		failedByClass: map[Class]uint64{},
	}
	r.measureFrom(r.origin)
	r.sample = newSample(c)
	for i := range workers {
		r.workers, r.spares = append(r.workers, newWorker(r, i, workers, targets)), append(r.spares, newPhaseStats())
	}
	return r
}

// measureFrom sets the time at which measurement starts. It is called before the workers start, and again if the
// warm-up ends early. The second call is safe because the new time is still well in the future, so no worker has
// reached it.
func (r *run) measureFrom(at int64) {
	r.measure.Store(at)
	r.stop.Store(never)
	if d := r.config.Duration; d > 0 {
		r.stop.Store(at + int64(d))
	}
}

// now returns the nanoseconds since the start of the load.
func (r *run) now() int64 { return int64(time.Since(r.base)) }

func (r *run) start() {
	r.base = time.Now()
	if !r.config.Begin.IsZero() {
		r.base = monotonic(r.config.Begin)
		time.Sleep(time.Until(r.base))
	}
	if r.config.Settle == 0 {
		r.announceStart()
	}
	var all sync.WaitGroup
	for _, w := range r.workers {
		all.Go(w.loop)
	}
	go func() {
		all.Wait()
		close(r.over)
	}()
}

// ClockSlack is the maximum clock offset between processes on one machine that were given the same Config.Begin.
const ClockSlack = 100 * time.Microsecond

// monotonic converts a wall-clock time to this process's monotonic clock. The conversion relies on time.Now, which
// reads the two clocks one after the other. If the thread is interrupted between those reads, the converted time is too
// late, so monotonic converts several times and keeps the earliest result.
func monotonic(wall time.Time) time.Time {
	var at time.Time
	for i := range 16 {
		now := time.Now()
		if t := now.Add(wall.Round(0).Sub(now.Round(0))); i == 0 || t.Before(at) {
			at = t
		}
	}
	return at
}

// announceStart marks the start of measurement as final and reports it to Config.Started.
func (r *run) announceStart() {
	r.known = true
	if r.config.Started != nil {
		r.config.Started(r.base.Add(time.Duration(r.measure.Load())))
	}
}

// control supervises the load until all workers have returned.
func (r *run) control(ctx context.Context) {
	tick := time.NewTimer(0)
	defer tick.Stop()
	cancelled, abort := ctx.Done(), r.config.Abort
	end := func() {
		abort, r.partial = nil, true
		r.stop.Store(min(r.stop.Load(), r.now())) // operations due after the abort must not count as unsent
		r.abortOnce.Do(func() { close(r.aborted) })
	}
	deadline := int64(never) // end of the drain; once that has passed, end of the wait for targets to close
	for {
		now, stop := r.now(), r.stop.Load()
		if deadline == never && (now >= stop || r.allIssued()) {
			r.complete = now < stop
			deadline = now + int64(r.config.Drain)
			r.backlogEnd = r.backlog()
		}
		if now >= deadline {
			if r.giveUp.Swap(true) {
				end()
				<-r.over
				r.finish()
				return
			}
			deadline = now + int64(closeWait)
		}
		boundary, wake := r.boundary(), deadline
		if stop > now {
			wake = min(wake, stop)
		}
		tick.Reset(time.Duration(min(boundary, wake) - now))
		select {
		case <-r.over:
			// The workers may have issued and completed everything since the check at the top of the loop.
			r.complete = r.complete || deadline == never && r.now() < r.stop.Load()
			r.finish()
			return
		case <-tick.C:
			if now := r.now(); now >= boundary {
				r.interval(r.lastBoundary(boundary, now))
			}
		case <-cancelled:
			cancelled, r.partial = nil, true
			r.stop.Store(min(stop, r.now()))
		case <-abort:
			end()
		}
		for _, w := range r.workers {
			w.inbox.poke() // wake the worker so that it notices the end of the load and updates its backlog
		}
	}
}

// closeWait is how long closed targets may take to complete their outstanding operations.
const closeWait = 2 * time.Second

func (r *run) allIssued() bool {
	return !slices.ContainsFunc(r.workers, func(w *worker) bool { return !w.rec.ended.Load() })
}

func (r *run) backlog() (n uint64) {
	for _, w := range r.workers {
		n += uint64(w.rec.backlog.Load())
	}
	return n
}

// boundary returns the end of the current interval. Measurement always starts on a boundary, so the last warm-up
// interval may be short.
func (r *run) boundary() int64 {
	width := int64(r.config.Interval)
	if m := r.measure.Load(); r.begun < m {
		return min(r.begun+width, m)
	}
	return r.begun + width
}

// lastBoundary returns the end time to record for the current interval. The parameter first is its scheduled end, and
// now is the current time, which may be much later on a slow machine.
//
// If further boundaries have passed since first, lastBoundary returns the last of them, but never extends a warm-up
// interval into the measurement window. The interval must grow because its statistics already include the operations
// that completed during the delay. Closing the overdue intervals one by one would fall ever further behind, book
// operations too early, and end the run with empty intervals.
//
// While the warm-up waits for a steady throughput, all intervals have their scheduled length.
func (r *run) lastBoundary(first, now int64) int64 {
	if !r.known {
		return first
	}
	if m := r.measure.Load(); r.begun < m && now >= m {
		return m
	}
	width := int64(r.config.Interval)
	return first + max(now-first, 0)/width*width
}

// Interval summarizes the operations that completed during a period, regardless of when they were due. The period
// normally lasts Config.Interval. It may be shorter at the end of the warm-up and at the end of the run, and longer if
// the generator was late in closing it.
type Interval struct {
	// Start is in nanoseconds from the start of measurement. It is negative during the warm-up and exceeds
	// Result.Window during the drain.
	Start  int64
	Length int64 // in nanoseconds

	Ops, Failed, Unknown uint64
	P50, P99, Max, Mean  int64 // response times of the acknowledged operations, in nanoseconds

	// LateWarmupOps counts the acknowledged operations that completed during the warm-up, but were recorded only after its
	// last interval had been closed. They are not part of Ops, because they must not count as measured.
	LateWarmupOps uint64

	Outstanding int    // operations in flight at the end of the interval
	Waiting     uint64 // operations due but not yet sent at the end of the interval; open loop only

	responses *hdrhistogram.Histogram // set only in the copy that Config.Progress gets
}

// describe sets the interval's response time statistics from h.
func (i *Interval) describe(h *hdrhistogram.Histogram) {
	if i.Ops > 0 {
		i.P50, i.P99, i.Max, i.Mean = h.ValueAtQuantile(50), h.ValueAtQuantile(99), h.ValueAtQuantile(100),
			int64(h.Mean())
	}
}

// interval closes the current interval at end.
func (r *run) interval(end int64) {
	i := Interval{Start: r.begun - r.measure.Load(), Length: end - r.begun}
	for k, w := range r.workers { // all at once, so that the time for merging does not move operations into the interval
		r.spares[k] = w.rec.swap(r.spares[k])
		i.Outstanding += int(w.rec.outstanding.Load())
	}
	for _, p := range r.spares {
		r.sum.warmup.take(&p.warmup)
		r.sum.measured.take(&p.measured)
	}
	sum := r.sum.of(r, r.begun)
	defer sum.reset()
	i.Ops, i.Failed, i.Unknown = sum.ops, sum.failed, sum.unknown
	backlog := r.backlog()
	i.Waiting = backlog - min(backlog, uint64(i.Outstanding))
	r.backlogPeak = max(r.backlogPeak, backlog)
	i.describe(sum.response)
	if r.begun >= r.measure.Load() {
		i.LateWarmupOps = r.sum.warmup.ops
		r.sum.warmup.reset()
		r.intervals = append(r.intervals, i)
		r.stretches.add(i, sum.response)
	}
	r.begun = end
	if !r.known {
		r.checkWarmUp(i, end)
	}
	r.config.report(i, sum.response)
	if r.config.Pulse != nil {
		r.config.Pulse(&Pulse{Interval: i, Backlog: backlog, Response: Pack(sum.response)})
	}
}

// Responses returns the response times of the interval's acknowledged operations, from which the caller can compute
// percentiles over several intervals. The histogram is available only during a call to Config.Progress.
func (i *Interval) Responses() *hdrhistogram.Histogram { return i.responses }

// report passes a completed interval to Progress.
func (c *Config) report(i Interval, responses *hdrhistogram.Histogram) {
	if c.Progress != nil {
		i.responses = responses
		c.Progress(i)
	}
}

// finish records the submissions that remain after the workers have returned, and closes the last intervals.
func (r *run) finish() {
	for _, w := range r.workers {
		w.collect()
		w.abandon()
		w.historyRecorder.flush()
	}
	now := r.now()
	for r.boundary() <= now {
		r.interval(r.lastBoundary(r.boundary(), now))
	}
	// close the last interval even if no time has passed, because it may hold completions
	r.interval(max(now, r.begun+1))
}
