package compare

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/paxbench/paxbench/bench/result"
)

// This file says which figures can fail a comparison, and beyond which threshold.

// gates returns the names of the timing metrics that can fail a comparison with these runs of side A.
func (o *Options) gates(a []*result.Result) []string {
	chosen := o.Gates
	if chosen == nil {
		chosen = DefaultGates(len(a) > 0 && a[0].Config.Rate > 0)
	}
	var names []string
	for _, name := range slices.Concat(chosen, o.withThreshold()) {
		name = metricNamed(name).Name
		if !o.accepts(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// withThreshold returns the metrics in o.Thresholds. It leaves out the occupancy, which is only compared as a count.
func (o *Options) withThreshold() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o.Thresholds)), func(name string) bool { return name == Occupancy })
}

func (o *Options) accepts(name string) bool { return math.IsInf(o.Thresholds[name], 1) }

// applyThreshold judges m again if its figure has a threshold of its own. at returns m as judged by that threshold.
// A change within it keeps its first verdict, so that a wide threshold does not call a tripled cost the same.
func (o *Options) applyThreshold(m Metric, at func(threshold float64) Metric) Metric {
	threshold, ok := o.Thresholds[m.gateName()]
	if !ok {
		return m
	}
	within := m.Verdict
	if within == Worse {
		within = Accepted
	}
	if o.accepts(m.gateName()) {
		m.Gate = false
		m.Verdict = within
		return m
	}
	own := at(threshold)
	own.Threshold = &threshold
	acceptedCost := within == Accepted && own.Verdict == Same
	if within == Better || acceptedCost {
		own.Verdict = within
	}
	return own
}

// gateName returns the name of the metric in Options.Thresholds.
func (m *Metric) gateName() string {
	if i := slices.IndexFunc(counts, func(c count) bool { return c.name == m.Name }); i >= 0 {
		return counts[i].gate
	}
	return m.Name
}

// limit returns the relative change beyond which the metric is worse, given the report's threshold.
func (m *Metric) limit(threshold float64) float64 {
	switch {
	case m.Threshold != nil:
		return *m.Threshold
	case m.Tolerance > 0:
		return m.Tolerance
	}
	return threshold
}

// percent formats a threshold.
func percent(share float64) string { return fmt.Sprintf("%.6g%%", 100*share) }
