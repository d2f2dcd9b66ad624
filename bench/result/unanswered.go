package result

import (
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// This file ranks the operations that failed, timed out or were never sent after all acknowledged ones. A record's
// summaries and histograms leave them out, which would give the longer outage the better tail.

// NoAnswer is the latency of an operation that was never acknowledged. It is longer than any bound.
const NoAnswer int64 = 1 << 62

// Unanswered returns the number of operations of one of Series that were due, but never acknowledged.
func (r *Result) Unanswered(series string) int64 {
	t := &r.Shown().Throughput
	failed, unsent := t.Failed+t.Unknown, t.Unsent+t.Expired
	all := failed + unsent
	kindless := all - min(t.FailedReads+t.FailedWrites, all)
	reads := t.FailedReads + readsAmong(kindless, r.Config.Reads, r.LatencyOf("reads"), r.LatencyOf("writes"))
	switch series {
	case "response":
		return int64(all)
	case "service":
		return int64(failed)
	case "lag":
		return int64(unsent)
	case "reads":
		return int64(reads)
	case "writes":
		if r.seriesFor(series) == series {
			return int64(all - min(reads, all))
		}
	}
	return 0
}

// readsAmong returns how many of n operations of an unknown kind count as reads. An operation gets its kind when it is
// sent, and an old record does not say which kind failed. share is the setting, which a workload's own mix replaces.
func readsAmong(n uint64, share float64, reads, writes Latency) uint64 {
	if share == 0 && reads.Count > 0 {
		share = float64(reads.Count) / float64(reads.Count+writes.Count)
	}
	return uint64(math.Round(share * float64(n)))
}

// Ranked is like LatencyOf, but covers the unanswered operations too. Reports, objectives and comparisons use it.
func (r *Result) Ranked(series string) Latency {
	_, histograms := r.Shown().series()
	return r.LatencyOf(series).Rank(histograms[series], r.Unanswered(series))
}

// Rank adds the given number of unanswered operations to the summary l. Each took NoAnswer. h is the distribution that
// l summarizes. If h is empty, a percentile that falls among the answered operations keeps its value.
func (l Latency) Rank(h Histogram, unanswered int64) Latency {
	if unanswered <= 0 {
		return l
	}
	d, _ := h.Decode() // nil if it is damaged, which Validate reports
	at := func(q float64, ofAnswered int64) int64 {
		if d == nil && answeredQuantile(q, l.Count, unanswered) <= 100 {
			return ofAnswered
		}
		return quantile(d, q, unanswered)
	}
	return Latency{P50: at(50, l.P50), P90: at(90, l.P90), P99: at(99, l.P99), P999: at(99.9, l.P999), Max: NoAnswer,
		Mean: NoAnswer, Count: l.Count + unanswered}
}

// answeredQuantile converts a percentile of all operations into one of the answered. It is above 100 if there is none.
func answeredQuantile(q float64, answered, unanswered int64) float64 {
	const rounding = 1e-12 // p99.9 of 1,000 operations must tolerate exactly one without an answer
	of := q * (float64(answered+unanswered) / float64(answered))
	if math.Abs(of-100) < rounding {
		return 100
	}
	return of
}

// quantile returns the percentile q of the operations in h, which may be nil, together with the unanswered ones.
func quantile(h *hdrhistogram.Histogram, q float64, unanswered int64) int64 {
	if h == nil {
		return NoAnswer
	}
	q = answeredQuantile(q, h.TotalCount(), unanswered)
	if q > 100 {
		return NoAnswer
	}
	return h.ValueAtQuantile(q)
}

// Ranked summarizes the response times of all the phase's operations. See Result.Ranked.
func (p *Phase) Ranked() Latency { return p.Response.Rank(p.Histogram, int64(p.Failed+p.Unsent)) }

// Ranked summarizes the response times of all the operations of the class that were sent. See Result.Ranked.
func (c *Class) Ranked() Latency { return c.Response.Rank(c.Histogram, int64(c.Failed)) }

// Ranked returns the P50, P99, Max and Count of all the operations that ended in the interval. See Result.Ranked.
func (v *Interval) Ranked() Latency {
	return Latency{P50: v.P50, P99: v.P99, Max: v.Max, Count: int64(v.Ops)}.Rank("", int64(v.Failed+v.Unknown))
}

// withRanks returns a part of a record as an objective sees it: its latencies cover the unanswered operations. It
// returns nil for a part that has no such latencies.
func withRanks(part any) any {
	keepCount := func(l *Latency, ranked Latency) {
		ranked.Count = l.Count
		*l = ranked
	}
	switch p := part.(type) {
	case Phase:
		keepCount(&p.Response, p.Ranked())
		return p
	case Class:
		keepCount(&p.Response, p.Ranked())
		return p
	case Stream:
		return p.ranked()
	}
	return nil
}

func (s Stream) ranked() Stream {
	if s.Failed > 0 {
		s.Mean = NoAnswer
		s.Max = NoAnswer
	}
	return s
}
