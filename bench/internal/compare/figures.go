package compare

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
)

const throughput = "throughput"

// noAnswer is the least value of a time that did not end, such as the latency of an unanswered operation.
const noAnswer = float64(result.NoAnswer)

// rate is the figure by which a run enters a comparison. It needs no samples, so a side that crawls is compared too.
var rate = metricNamed(throughput)

// TimeNames returns the names of the figures that are gates by default, in an open or a closed loop. Options.Gates also
// accepts every other name that result.ParseMetric does.
func TimeNames() []string { return []string{throughput, "p50", "p99", "cpu"} }

// figures returns the metrics that are compared by default, followed by the other named ones.
func figures(names ...string) []result.Metric {
	all := slices.DeleteFunc(result.Metrics(), func(m result.Metric) bool { return m.Title == "" })
	for _, name := range names {
		m := metricNamed(name)
		if i := slices.IndexFunc(all, func(other result.Metric) bool { return other.Name == m.Name }); i >= 0 {
			all[i] = m // the outage then needs no fault
		} else {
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
	usual := slices.Contains(TimeNames(), m.Name) // these are never 0
	for _, r := range runs {
		v, ok := m.Of(r)
		missing := !ok || usual && v <= 0
		if missing || !r.Judge(m).Usable() {
			continue
		}
		if v >= noAnswer {
			v = finite(m, r)
		}
		all = append(all, v)
	}
	return all
}

// finite returns the value that stands for a time that did not end. In a mean, only the unanswered operations count as the
// length of the run, or else a single one would hide all the others.
func finite(m result.Metric, r *result.Result) float64 {
	length := float64(max(r.Throughput.Window, r.Latency.Response.Max))
	prefix, isMean := strings.CutSuffix(m.Name, "mean")
	series := cmp.Or(strings.TrimSuffix(prefix, "."), "response")
	if !isMean || !slices.Contains(result.Series, series) {
		return length
	}
	if r.Unanswered(series) == 0 {
		series = "response" // a run without reads has no separate series of writes
	}
	answered := r.LatencyOf(series)
	unanswered := float64(r.Unanswered(series))
	share := unanswered / (unanswered + float64(answered.Count))
	return share*length + (1-share)*float64(answered.Mean)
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

// failoverTimes names the figures that a fault's repair ends, unless the cluster has failed over by then.
var failoverTimes = []string{"outage", "unavailable", "first_ack", "longest_gap", "recovered", "faults.outage_ns",
	"faults.unavailable_ns", "faults.longest_gap_ns", "faults.recovered_95pct_ns", "throughput.longest_gap_ns"}

// cutShort returns the number of runs in which a time is only a lower bound, because the run or the fault ended first.
func cutShort(m result.Metric, runs []*result.Result) (n int) {
	for _, r := range runs {
		v, _ := m.Of(r)
		endedByRepair := slices.Contains(failoverTimes, m.Name) && missedFailover(r)
		if v >= noAnswer || endedByRepair {
			n++
		}
	}
	return n
}

// missedFailover reports whether an outage lasted until the repair, although a longer fault could have shown a failover.
// A cluster that lost its majority always waits for the repair, so its outage is complete.
func missedFailover(r *result.Result) bool {
	return slices.ContainsFunc(r.Faults, func(f result.Fault) bool {
		minority := len(f.Nodes) > 0 && 2*len(f.Nodes) < r.Config.Nodes
		return minority && r.NoFailover(&f)
	})
}

// unansweredNote says in how many runs a figure fell among the unanswered operations. It is empty if it never did.
func unansweredNote(m result.Metric, runs []*result.Result, whose string) []string {
	n := 0
	for _, r := range runs {
		if v, _ := m.Of(r); v == float64(result.NoAnswer) {
			n++
		}
	}
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s got no answer in %d of %s runs; an unanswered operation counts as the length of its run",
		m.Name, n, whose)}
}
