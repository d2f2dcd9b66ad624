package result

import (
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// extendedMax is the longest duration to which a run is extended for more samples.
const extendedMax = 2 * time.Minute

// Shortfall returns the factor by which the run must be longer to have enough samples, both to be valid and for the
// percentiles in slos. It is at most 1 if the run has enough, or has none at all.
func (r *Result) Shortfall(slos []SLO) (factor float64) {
	if n := r.Latency.Response.Count; n > 0 {
		factor = load.SamplesMin / float64(n)
	}
	for _, s := range slos {
		factor = max(factor, s.metric.Shortfall(r))
	}
	return factor
}

// SamplesFor returns the number of operations that a run needs to be valid, and for the percentiles in slos. reads is
// the share of the operations that are reads.
func SamplesFor(slos []SLO, reads float64) float64 {
	n := float64(load.SamplesMin)
	for _, s := range slos {
		share := 1.0
		if s.metric.series == "reads" && reads > 0 {
			share = reads
		} else if s.metric.series == "writes" && reads < 1 {
			share = 1 - reads
		}
		n = max(n, s.metric.samples/share)
	}
	return n
}

// Extend multiplies d by a shortfall and a margin, but not beyond extendedMax. It never returns less than d.
func Extend(d time.Duration, shortfall float64) time.Duration {
	if shortfall <= 1 {
		return d
	}
	return max(d, time.Duration(min(1.2*shortfall*float64(d), float64(extendedMax))).Round(time.Millisecond))
}

// Refutes reports whether the run misses an objective in a way that more samples are unlikely to change: the figure was
// measured, or even the median is above the bound of a higher percentile.
func (r *Result) Refutes(slos []SLO) bool {
	checked := *r
	checked.Check(slos)
	for _, s := range checked.SLOs {
		if !s.Met && (s.Unmeasured == "" || s.op[0] == '<' && float64(r.latencyFor(s).P50) > s.bound) {
			return true
		}
	}
	return false
}

// latencyFor returns the latencies that an objective bounds, or zeros if it bounds another figure.
func (r *Result) latencyFor(s SLO) Latency { return r.Ranked(r.seriesFor(s.metric.series)) }

// seriesFor returns the series that holds the named latencies. Without reads, the writes have no series of their own.
func (r *Result) seriesFor(name string) string {
	onlyWrites := r.Config.Reads == 0 && r.Latency.Reads == nil && r.Throughput.FailedReads == 0
	if name == "writes" && onlyWrites {
		return "response"
	}
	return name
}
