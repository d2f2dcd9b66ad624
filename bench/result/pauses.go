package result

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/load"
)

// Pauses describes the times in the measurement window at which the load generator's machine did not run for a
// millisecond or more. All other figures of the run include them.
type Pauses struct {
	Count  int   `json:"count"`
	Total  int64 `json:"total_ns"`
	Median int64 `json:"median_ns"`
	Max    int64 `json:"max_ns"`

	// These fields estimate the percentiles of the time that an operation spent in a pause.
	DelayP50  int64 `json:"delay_p50_ns"`
	DelayP90  int64 `json:"delay_p90_ns"`
	DelayP99  int64 `json:"delay_p99_ns"`
	DelayP999 int64 `json:"delay_p999_ns"`
}

func (r *Result) setPauses(l *load.Result) {
	if l.Pauses == nil {
		return
	}
	p := &Pauses{Count: len(l.Pauses), DelayP50: int64(l.PauseDelay(50)), DelayP90: int64(l.PauseDelay(90)),
		DelayP99: int64(l.PauseDelay(99)), DelayP999: int64(l.PauseDelay(99.9))}
	r.Pauses = p
	if p.Count == 0 {
		return
	}
	lengths := slices.Sorted(slices.Values(l.Pauses))
	for _, length := range lengths {
		p.Total += int64(length)
	}
	p.Median = int64(lengths[p.Count/2])
	p.Max = int64(lengths[p.Count-1])
	if note := r.pauseNote(); note != "" {
		r.Validity.Notes = append(r.Validity.Notes, note)
	}
}

// pauseNote returns the note for pages that have no line PAUSES, such as a sweep's. It is empty if there is none.
func (r *Result) pauseNote() string {
	if r.Pauses == nil || r.pausedPercentiles() == "" {
		return ""
	}
	return "the latencies include the machine's pauses: about " + r.pausedPercentiles()
}

// accountsFor reports whether a wait is a large enough part of a latency to be named as its cause.
func accountsFor(wait, latency int64) bool { return latency > 0 && wait >= latency/3 }

// pausedPercentiles lists the percentiles that the pauses account for.
func (r *Result) pausedPercentiles() string {
	var parts []string
	add := func(name string, delay, latency int64) {
		if accountsFor(delay, latency) {
			parts = append(parts, Duration(min(delay, latency))+" of "+name)
		}
	}
	p, l := r.Pauses, r.Ranked("response")
	add("p50", p.DelayP50, l.P50)
	add("p90", p.DelayP90, l.P90)
	add("p99", p.DelayP99, l.P99)
	add("p99.9", p.DelayP999, l.P999)
	return strings.Join(parts, ", ")
}

// pausesInP99 returns the part of p99 that the pauses account for.
func pausesInP99(r *Result) (float64, string) {
	if r.Pauses == nil {
		return 0, "the machine's pauses were not measured"
	}
	return float64(min(r.Pauses.DelayP99, r.Ranked("response").P99)), ""
}

// pauseWords describes the pauses. It returns "" if none was seen.
func (r *Result) pauseWords() string {
	p := r.Pauses
	if p == nil || p.Count <= 0 {
		return ""
	}
	effect := "under a third of each percentile"
	if parts := r.pausedPercentiles(); parts != "" {
		effect = "about " + parts
	}
	if r.Tail.Limit == LimitMachinePauses && r.Bottleneck.Limit != LimitMachinePauses {
		effect += "; " + steadierMachine
	}
	return fmt.Sprintf("the machine paused %s in %s (median %s, max %s, %s of the time); that accounts for %s",
		plural(uint64(p.Count), "time"), Duration(r.Throughput.Window), Duration(p.Median), Duration(p.Max),
		percent(float64(p.Total)/float64(max(r.Throughput.Window, 1))), effect)
}

const steadierMachine = "use a machine with dedicated cores"

// dueInPause checks whether the pauses account for an open loop's wait in the client. An operation that becomes due during
// a pause waits for half of it on average.
func (d *diagnosis) dueInPause() Bottleneck {
	p := d.r.Pauses
	if p == nil || p.Count == 0 || d.c.Rate == 0 {
		return Bottleneck{}
	}
	share := float64(p.Total) / float64(max(d.r.Throughput.Window, 1))
	if !accountsFor(int64(share*float64(p.Total)/float64(2*p.Count)), d.stages.Client) {
		return Bottleneck{}
	}
	return limit(LimitMachinePauses, steadierMachine, "%s of the operations became due while the machine paused", percent(share))
}

// tailInPause checks whether the machine's pauses account for the slowest operations. They lengthen whichever stage an
// operation is in.
func (d *diagnosis) tailInPause(p99 int64) Bottleneck {
	p := d.r.Pauses
	if p == nil || !accountsFor(p.DelayP99, p99) {
		return Bottleneck{}
	}
	return limit(LimitMachinePauses, steadierMachine, "the machine's pauses account for about %s of that",
		Duration(min(p.DelayP99, p99)))
}
