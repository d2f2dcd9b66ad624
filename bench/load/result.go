package load

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Result holds the measurements of a load. Times are in nanoseconds relative to Started.
type Result struct {
	Config Config // the configuration, with defaults filled in

	Partial bool // the run was cancelled before its end
	Started time.Time
	// These fields apply only with Config.Settle. Settled is how far into the warm-up the throughput became steady.
	// Unsettled is true if it was still not steady when measurement began.
	Settled   time.Duration
	Unsettled bool

	// Window is the length of the measurement window. If Config.Ops ended the load, the window ends at the last
	// acknowledgement.
	Window time.Duration

	// Ops is the number of operations acknowledged within the window, and OpsPerSecond is their rate.
	Ops          uint64
	OpsPerSecond float64
	// Drained is the number of operations acknowledged after the window. Intervals add up to Ops + Drained.
	Drained uint64

	// These fields count operations that were due within the window but not acknowledged. Failed operations were
	// certainly not executed. Unknown ones may have been executed. Unsent ones were still waiting in the generator when
	// the drain ended.
	Failed  uint64
	Unknown uint64
	Unsent  uint64
	Expired uint64 // dropped unsent after waiting for Config.Patience

	WarmupUnanswered uint64 // operations that were due in the warm-up, and were never acknowledged

	// These histograms cover the acknowledged operations that were due within the window, even if the acknowledgement
	// came later. Response is the time from due to acknowledged, Service from sent to acknowledged, and Lag from due to
	// sent. In a closed loop an operation is due when it is sent, so Response equals Service and Lag is empty.
	Response *hdrhistogram.Histogram
	Service  *hdrhistogram.Histogram
	Lag      *hdrhistogram.Histogram
	Reads    *hdrhistogram.Histogram // response times of reads, which Response also includes
	// Writes holds the response times of writes. It is empty for a write-only load, where it would equal Response.
	Writes *hdrhistogram.Histogram

	Lookups Lookups // key hits and misses among the measured operations; KV only

	// OwnLag is the part of Lag that the generator caused itself. It excludes the time that an operation waited for
	// replies because its client had reached the in-flight limit.
	OwnLag *hdrhistogram.Histogram

	// Pauses holds the lengths of the machine's pauses within the window. It is nil unless the caller of Run has measured
	// them.
	Pauses []time.Duration

	OutOfRange uint64 // samples that were clamped to the histogram's range
	Refused    uint64 // acknowledged commands that the state machine rejected

	Intervals []Interval // covers the measurement window and the drain
	Stretches []Stretch  // the same period as Intervals, in longer steps and with full histograms
	Timeline  *Timeline
	Streams   []Stream // nil if the load has only the writes of one group, from one place
	Heatmap   *Heatmap // nil without Config.Heatmap
	Classes   Classes
	Ledger    *Ledger
	Reached   Position // see Config.From

	OutstandingMean float64 // operations in flight, averaged over the window
	BacklogPeak     uint64  // peak number of due operations without an outcome, sampled per interval
	BacklogEnd      uint64  // number of due operations without an outcome when the window ended

	FailedByClass map[Class]uint64 // the part of Failed and Unknown that belongs to each of Classes

	Errors []ErrorCount // the causes of Failed and Unknown, most frequent first

	Generators []Generator // set only if several processes generated the load
}

// ErrorCount is an error message and the number of operations that ended with it.
type ErrorCount struct {
	Text  string
	Count uint64
}

// result builds the Result. It must be called after finish.
func (r *run) result() *Result {
	if stop := r.stop.Load(); stop != never && !r.complete {
		r.timeline.extendTo(stop)
	}
	out := &Result{
		Config: *r.config, Partial: r.partial, Started: r.base.Add(time.Duration(r.measure.Load())),
		Settled: r.settling.after, Unsettled: r.config.Settle > 0 && r.settling.after == 0,
		Response: NewHistogram(), Service: NewHistogram(), Lag: NewHistogram(), Reads: NewHistogram(),
		Writes: NewHistogram(), OwnLag: NewHistogram(),
		Intervals: r.intervals, Stretches: r.stretches.done, Timeline: r.timeline.export(r.measure.Load()),
		Ledger:      r.ledger,
		BacklogPeak: max(r.backlogPeak, r.backlogEnd), BacklogEnd: r.backlogEnd,
	}
	out.Classes = r.classes
	out.FailedByClass = r.failedByClass
	out.Streams = mergeStreams(nil, r.streams, r.measure.Load())
	if r.heatmap != nil {
		out.Heatmap = r.heatmap
		out.Heatmap.Start = -r.measure.Load()
	}
	errs := make(map[string]uint64)
	var last int64
	for _, w := range r.workers {
		rec := w.rec
		out.Ops += rec.ops
		out.Drained += rec.drained
		out.Failed += rec.failed
		out.Unknown += rec.unknown
		out.WarmupUnanswered += rec.warmupUnanswered
		out.OutOfRange += rec.outRange
		out.Refused += rec.refused
		last = max(last, rec.last)
		merge(out.Response, rec.response)
		merge(out.Service, rec.service)
		merge(out.Lag, rec.lag)
		merge(out.Reads, rec.read)
		merge(out.Writes, rec.write)
		out.Lookups.add(rec.lookups)
		merge(out.OwnLag, rec.own)
		for text, n := range rec.errors {
			errs[text] += n
		}
		for _, d := range w.drivers {
			out.Unsent += d.unsent
			out.Expired += d.expired
			if s := d.cmds.source; s != nil {
				out.Reached.advance(Position{s.client.Seq, s.inserts})
			}
		}
	}
	stop := r.stop.Load()
	if r.complete {
		// Config.Ops ended the load early. Counting the unused part of Config.Duration would understate the throughput.
		stop = min(stop, last)
	}
	out.Window = time.Duration(max(stop-r.measure.Load(), 0))
	if out.Window > 0 {
		out.OpsPerSecond = float64(out.Ops) / out.Window.Seconds()
		for _, w := range r.workers {
			out.OutstandingMean += w.inflightNanos / float64(out.Window)
		}
	}
	out.Errors = sortErrors(errs)
	return out
}

func sortErrors(errs map[string]uint64) (out []ErrorCount) {
	for text, n := range errs {
		out = append(out, ErrorCount{text, n})
	}
	slices.SortFunc(out, func(a, b ErrorCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Text, b.Text))
	})
	return out
}

// merge adds from, which may be nil, to into. No sample can be lost, because all histograms have the same range.
func merge(into, from *hdrhistogram.Histogram) {
	if from == nil {
		return
	}
	if dropped := into.Merge(from); dropped != 0 {
		panic(fmt.Sprintf("BUG: load: %d samples dropped between histograms of equal range", dropped))
	}
}
