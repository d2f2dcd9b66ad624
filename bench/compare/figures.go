package compare

import (
	"math"
	"slices"

	"github.com/paxbench/paxbench/bench/result"
)

const throughput = "throughput"

// TimeNames returns the names of the figures that are gates by default, in an open or a closed loop. Options.Gates also
// accepts every other name that result.ParseMetric does.
func TimeNames() []string { return []string{throughput, "p50", "p99", "cpu"} }

// figures returns the metrics that are compared by default, followed by the other named ones.
func figures(names ...string) []result.Metric {
	all := slices.DeleteFunc(result.Metrics(), func(m result.Metric) bool { return m.Title == "" })
	for _, name := range names {
		m := metricNamed(name)
		if !slices.ContainsFunc(all, func(other result.Metric) bool { return other.Name == m.Name }) {
			all = append(all, m)
		}
	}
	return all
}

// metricNamed returns the metric with that name. Any other name, such as a stage's, is a time that no run measures.
func metricNamed(name string) result.Metric {
	if m, err := result.ParseMetric(name); err == nil {
		return m
	}
	return result.Metric{Name: name, Unit: result.Nanoseconds}
}

// show formats a value of the metric with that name.
func show(name string, v float64) string { return metricNamed(name).Unit.Format(v) }

func direction(m result.Metric) string {
	if m.Higher {
		return higher
	}
	return lower
}

// measured returns the figure of each run that has it. A time that did not end counts as the length of its run, because
// leaving it out would pass the worst outages.
func measured(m result.Metric, runs []*result.Result) (all []float64) {
	usual := slices.Contains(TimeNames(), m.Name) // the validity of a run covers their samples, and they are never 0
	for _, r := range runs {
		switch v, ok := m.Of(r); {
		case !ok, usual && v <= 0, !usual && m.Shortfall(r) > 1:
		case v >= math.MaxInt64:
			all = append(all, float64(r.Throughput.Window))
		default:
			all = append(all, v)
		}
	}
	return all
}

// zeroAs returns the value that stands for 0 in a ratio. It is below every positive value.
func zeroAs(values []float64) float64 {
	least := 1.0
	for _, v := range values {
		if v > 0 {
			least = min(least, v)
		}
	}
	return least / 2
}

func logs(values []float64, zero float64) []float64 {
	out := make([]float64, len(values))
	for i, v := range values {
		out[i] = math.Log(max(v, zero))
	}
	return out
}
