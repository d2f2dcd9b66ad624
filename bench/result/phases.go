package result

import (
	"cmp"
	"math"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/render"
)

// Phases describes one kind of operation around a fault. Before begins at the previous repair, and After ends at the
// next fault. An operation that was in flight at any time between the injection and the repair belongs to During.
type Phases struct {
	Before Phase `json:"before"`
	During Phase `json:"during"`
	After  Phase `json:"after"`
}

// Phase describes the operations of one period.
type Phase struct {
	OpsPerSec float64 `json:"ops_per_s"` // acknowledged within the period
	Failed    uint64  `json:"failed"`    // including those with an unknown outcome
	Response  Latency `json:"response_ns"`
	// Histogram is the distribution that Response summarizes. It is empty in old records.
	Histogram Histogram `json:"histogram,omitempty"`
	// Unsent counts the operations that were due in the period but never sent, divided between the kinds like the load.
	Unsent uint64 `json:"unsent,omitempty"`
}

// EachPhase calls fn for each phase of the writes, and then of the reads, if the record has them.
func (f *Fault) EachPhase(fn func(name string, p *Phase)) {
	each := func(kind string, p *Phases) {
		if p != nil {
			fn(kind+" before", &p.Before)
			fn(kind+" during", &p.During)
			fn(kind+" after", &p.After)
		}
	}
	each("writes", f.Writes)
	each("reads", f.Reads)
}

// setPhases fills in f.Writes and f.Reads for the time from since to until.
func (f *Fault) setPhases(l *load.Result, since, repaired, until int64) {
	if l.Heatmap == nil {
		return
	}
	var writes, reads Phases
	measure := func(from, to int64, selected func(due, done int64) bool) (Phase, Phase) {
		convert := func(p load.Phase, unsent uint64) Phase {
			return Phase{float64(p.Acked) / float64(max(to-from, 1)) * 1e9, p.Failed, FromHistogram(p.Response),
				NewHistogram(p.Response), unsent}
		}
		w, r := l.Heatmap.Phase(from, to, selected)
		unsentReads := readsAmong(r.Unsent, l.Config.Reads, FromHistogram(l.Reads), FromHistogram(l.Writes))
		return convert(w, w.Unsent-unsentReads), convert(r, unsentReads)
	}
	next := until
	if until >= int64(l.Window) {
		next = math.MaxInt64 // the last operations end during the drain
	}
	writes.Before, reads.Before = measure(since, f.At, func(due, done int64) bool { return due >= since && done < f.At })
	writes.During, reads.During = measure(f.At, min(repaired, until),
		func(due, done int64) bool { return due < repaired && done >= f.At })
	writes.After, reads.After = measure(repaired, until, func(due, done int64) bool { return due >= repaired && done < next })
	if writes != (Phases{}) {
		f.Writes = &writes
	}
	if reads != (Phases{}) {
		f.Reads = &reads
	}
}

// countDuring sets EndedDuring and FailedDuring from the phases, if the record has them. The intervals count an
// operation when it ends, so they miss one that times out after the outage.
func (f *Fault) countDuring() {
	if f.FaultCost == nil || cmp.Or(f.Writes, f.Reads) == nil {
		return
	}
	var answered, unanswered uint64
	for _, p := range []*Phases{f.Writes, f.Reads} {
		if p != nil {
			answered += uint64(p.During.Response.Count)
			unanswered += p.During.Failed + p.During.Unsent
		}
	}
	f.EndedDuring = answered + unanswered
	f.FailedDuring = unanswered
}

// phases adds a table for each fault.
func (r *Result) phases(p *render.Page) {
	for i := range r.Faults {
		f := &r.Faults[i]
		t := render.Table{Head: append(latencyHead[:len(latencyHead):len(latencyHead)], "per second", "unanswered")}
		f.EachPhase(func(name string, v *Phase) {
			all := v.Ranked()
			row := latencyRow(name, all)
			for k := 1; all.Count == 0 && k < len(row)-1; k++ {
				row[k] = "-"
			}
			t.Add(append(row, Count(v.OpsPerSec), Count(float64(v.Failed+v.Unsent)))...)
		})
		p.Add("AROUND THE FAULT", r.faultRow(f)[0]+" at "+Duration(f.At), t)
	}
}
