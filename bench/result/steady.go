package result

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"
)

// A closed loop sends nothing while it waits, so its operations barely show an outage. This file works out what the
// outages alone would have done to users who kept arriving at a steady rate.

// oldTimeout is the timeout of the records that state none.
const oldTimeout = int64(10 * time.Second)

// hiddenOutage returns why the outages alone miss the upper bound s, or "" if they do not.
func (r *Result) hiddenOutage(s SLO) string {
	// An open loop's latencies include the wait to be sent, but what --inflight holds back escapes its timeout.
	if r.Config.Rate > 0 && !s.metric.countsUnanswered() || r.Throughput.Window <= 0 {
		return ""
	}
	atSteadyRate := "the closed loop sent nothing during an outage; with a steady --rate"
	if r.Config.Rate > 0 {
		atSteadyRate = "--inflight held operations back during an outage; without that limit"
	}
	m, series := s.metric, r.seriesFor(s.metric.series)
	statistic := m.Name[strings.LastIndex(m.Name, ".")+1:]
	unanswered := r.shareWaiting(series, math.MaxInt64)
	switch isLatency := m.series != "" && m.series != "lag" && m.Unit == Nanoseconds; {
	case m.countsUnanswered():
		n := unanswered
		if m.Unit != Share {
			n = math.Round(unanswered * float64(due(r)) / max(1-r.shareWaiting(series, 0), 0.01))
		}
		if !s.allows(n) {
			return fmt.Sprintf("%s, %s of the operations would have got no answer", atSteadyRate, percent(unanswered))
		}
	case !isLatency:
	case statistic == "mean" && unanswered == 0:
		if mean := r.meanWait(series); !s.allows(mean) {
			return fmt.Sprintf("%s, the mean would have been %s", atSteadyRate, Duration(int64(mean)))
		}
	default:
		tolerated := 0.0 // by the maximum, and by a mean that has unanswered operations
		if m.IsPercentile() {
			tolerated = 1 - m.quantile/100
		}
		if late := r.shareWaiting(series, int64(s.bound)); late > tolerated {
			return fmt.Sprintf("%s, %s of the operations would have waited longer", atSteadyRate, percent(late))
		}
	}
	return ""
}

// countsUnanswered reports whether the metric counts operations that an outage leaves without an answer.
func (m *Metric) countsUnanswered() bool {
	name := strings.TrimPrefix(m.Name, "throughput.")
	return name == "unanswered" || name == "failed" || name == "unknown"
}

// shareWaiting returns the share of steady arrivals that the gaps would keep waiting for longer than wait, or leave
// without an answer.
func (r *Result) shareWaiting(series string, wait int64) (share float64) {
	window := r.Throughput.Window
	wait = min(wait, cmp.Or(r.Timeout, oldTimeout))
	for _, g := range r.gaps() {
		late := max(min(g.end()-wait, window)-max(g.At, 0), r.failingIn(g))
		share += r.weight(g, series) * float64(late) / float64(window)
	}
	return min(share, 1)
}

// failingIn returns the time from the first to the last failure during a gap, within the window. A system that refuses
// operations leaves them unanswered long before the timeout, and the load pauses between its attempts.
func (r *Result) failingIn(g Gap) (length int64) {
	first := int64(math.MaxInt64)
	for _, v := range r.Intervals {
		from, to := max(v.Start, g.At), min(v.Start+v.Length, g.end(), r.Throughput.Window)
		if v.Failed+v.Unknown > 0 && from < to {
			first = min(first, from)
			length = to - first
		}
	}
	return length
}

// meanWait returns the mean time for which the gaps would delay steady arrivals. Every gap must have ended.
func (r *Result) meanWait(series string) (mean float64) {
	window := r.Throughput.Window
	for _, g := range r.gaps() {
		first, last := float64(g.end()-max(g.At, 0)), float64(max(g.end()-window, 0)) // the waits of these arrivals
		mean += r.weight(g, series) * (first - last) * (first + last) / 2 / float64(window)
	}
	return mean
}

// weight returns the share of a series' operations that a gap concerns. The streams of one kind share its load equally.
func (r *Result) weight(g Gap, series string) float64 {
	if g.Kind == "" {
		return 1
	}
	var streams, ofKind, all float64
	for _, s := range r.Streams {
		all += float64(s.Ops + s.Failed)
		if s.Kind == g.Kind {
			streams++
			ofKind += float64(s.Ops + s.Failed)
		}
	}
	switch {
	case streams == 0 || all == 0:
		return 0
	case series == g.Kind:
		return 1 / streams
	case series == "reads" || series == "writes":
		return 0
	}
	return ofKind / all / streams
}
