package result

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/internal/units"
)

// Metric declares a figure of a run. Tables, plots, objectives, gates, trends and exports all read this declaration.
type Metric struct {
	Name  string // in --slo and --gate, and in the records of comparisons and trends
	Key   string // in the summaries of rounds and in CSV, with the unit; --slo and --gate accept it too
	Label string // the heading of its column
	// Table names the table of an experiment that shows the figure. Without one, only records and exports have it.
	Table string
	// Title is the title of its plot. A figure that has one is also compared and followed in trends by default.
	Title string

	Unit   Unit
	Higher bool // a higher value is better
	// NeedsFault is true if only a run with an injected or observed fault measures the figure. Metrics also sets it for
	// the outage, which tables show only for such runs unless it is asked for by name.
	NeedsFault bool

	value   source
	whole   func(*Result) int64 // what a bound in percent is a share of; nil if there is no such bound
	goUnit  string              // its unit in a Go benchmark line, unless benchValues writes a whole family of figures
	series  string              // for a latency, its name in Series
	samples float64             // for a percentile, the number of operations that it needs

	quantile float64 // for a percentile, which one it is
}

// A source reads a figure from a record, or else says why the record has none.
type source func(*Result) (v float64, unmeasured string)

// Unit says how a metric's bound is written, and how its value is shown.
type Unit int

// These are the units of metrics.
const (
	Number Unit = iota
	Nanoseconds
	Size      // bytes
	Share     // a fraction of 1
	PerSecond // operations per second
)

// Format returns v with its unit.
func (u Unit) Format(v float64) string {
	switch {
	case u == Nanoseconds:
		return Duration(int64(v + 0.5))
	case u == Size:
		return Bytes(v)
	case u == Share && v < 1:
		return percent(v)
	case u == Share:
		return fmt.Sprintf("%.0f%%", 100*v)
	case u == PerSecond || v >= 100:
		return Count(v)
	}
	return fmt.Sprintf("%.3g", v)
}

// Metrics returns the figures that have a name of their own, in the order of a report.
func Metrics() []Metric { return slices.Clone(metrics) }

// ParseMetric returns one of Metrics by its name or key, a latency such as writes.p99.9, or the number at a path of the
// JSON record, such as nodes.heap_bytes_max. Of the entries of a list, the metric takes the worst.
func ParseMetric(name string) (Metric, error) {
	if m := findMetric(name, !moreIsBetter.MatchString(name)); m != nil {
		return *m, nil
	}
	return Metric{}, errors.New(noMetric(name))
}

// findMetric returns nil if there is no such metric. For upper, see figure.
func findMetric(name string, upper bool) *Metric {
	if i := slices.IndexFunc(metrics, func(m Metric) bool { return m.Name == name || m.Key == name }); i >= 0 {
		m := metrics[i]
		m.NeedsFault = m.NeedsFault && !m.IsOutage()
		return &m
	}
	return cmp.Or(latency(name), figure(name, upper))
}

func noMetric(name string) string {
	return "there is no metric " + strconv.Quote(name) + ": want a percentile such as p95 or writes.p99.9, " +
		"a figure of the JSON record such as cost_per_op.cpu_ns, or one of mean, count, " +
		units.List(metrics, ", ", func(m Metric) string { return m.Name })
}

// Of returns the figure of a run, and reports whether the run measured it. A time that did not end within the run is
// math.MaxInt64, and a latency can be NoAnswer. A run that violated safety has no figures.
func (m Metric) Of(r *Result) (v float64, ok bool) {
	if m.value == nil || r.Violates() {
		return 0, false
	}
	if m.NeedsFault && len(r.Faults) == 0 {
		return 0, false
	}
	v, unmeasured := m.value(r)
	return v, unmeasured == ""
}

// IsOutage reports whether the metric is the outage, under any of its names.
func (m Metric) IsOutage() bool {
	return slices.Contains([]string{"outage", "unavailable", "first_ack", "longest_gap"}, m.Name)
}

// IsPercentile reports whether the metric is a percentile of one of Series.
func (m Metric) IsPercentile() bool { return m.samples > 0 }

// Shortfall returns the factor by which r must be longer to have enough operations for a percentile. It is at most 1
// if r has enough or none at all, and for other metrics.
func (m Metric) Shortfall(r *Result) float64 {
	series := r.seriesFor(m.series)
	if n := r.LatencyOf(series).Count + r.Unanswered(series); n > 0 {
		return m.samples / float64(n)
	}
	return 0
}

// Disturbed reports whether the machine or the load generator disturbed this figure in a run with the validity v.
func (m Metric) Disturbed(v *Validity) bool { return v.Judge(m).Disturbed }

// sensitivity returns the kind of disturbance that changes the figure, or 0 for a count.
func (m Metric) sensitivity() reason.Figures {
	switch {
	case strings.Contains(m.Name, "cpu"):
		return reason.CPUTime
	case m.Unit == Nanoseconds || strings.Contains(m.Name, "_ns"):
		return reason.Latencies
	case m.Unit == PerSecond || followsRate.MatchString(m.Name):
		return reason.Throughput
	}
	return 0
}

var (
	followsRate = regexp.MustCompile(`(_per_s|utilization|pipe_share)$`)
	latencyName = regexp.MustCompile(`^(?:([a-z]+)\.)?(count|max|mean|p999|p([0-9]{1,2}(?:\.[0-9]+)?|100))$`)
)

// latency returns the metric for a name such as p95, reads.count or writes.p99.9, or nil if the name is not a latency. It
// also accepts p999, which is how records spell p99.9.
func latency(name string) *Metric {
	parts := latencyName.FindStringSubmatch(name)
	if parts == nil {
		return nil
	}
	series, statistic := cmp.Or(parts[1], "response"), parts[2]
	q, _ := strconv.ParseFloat(cmp.Or(parts[3], "100"), 64) // cannot fail, because the pattern matched
	if statistic == "p999" {
		q = 99.9
	}
	if q == 0 || !slices.Contains(Series, series) {
		return nil
	}
	m := &Metric{Name: name, Unit: Nanoseconds, series: series}
	if statistic == "count" {
		m.Unit = Number
		m.Higher = true
	}
	if q < 100 {
		m.quantile = q
		m.samples = math.Round(100 / (100 - q))
	}
	m.value = func(r *Result) (float64, string) {
		series := r.seriesFor(series)
		l := r.Ranked(series)
		switch {
		case statistic == "count":
			return float64(r.LatencyOf(series).Count), ""
		case l == Latency{}:
			return 0, "the run has no " + series
		case statistic == "mean":
			return float64(l.Mean), ""
		}
		if v, ok := map[float64]int64{50: l.P50, 90: l.P90, 99: l.P99, 99.9: l.P999, 100: l.Max}[q]; ok {
			return float64(v), ""
		}
		h, err := r.Distribution(series)
		missing := h == nil && r.LatencyOf(series).Count > 0
		if missing || err != nil {
			return 0, "the record has no histogram"
		}
		return float64(quantile(h, q, r.Unanswered(series))), ""
	}
	return m
}
