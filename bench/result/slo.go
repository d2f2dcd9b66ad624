package result

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/internal/base/units"
)

// SLO is a service-level objective. Result.Check fills in the measured value and whether the objective was met.
type SLO struct {
	Text  string  `json:"slo"`   // the objective as the user typed it
	Value float64 `json:"value"` // the measured value: nanoseconds, operations per second, bytes, a fraction or a count
	Met   bool    `json:"met"`
	// Unmeasured says why the run has no value for the objective, which is then not met. It is empty if there is one.
	Unmeasured string `json:"not_measured,omitempty"`

	metric *metric
	op     string
	bound  float64
}

// metric is a quantity that an objective can set a bound on.
type metric struct {
	name string
	unit unit
	// value returns the measured value, or else the reason why there is none.
	value func(*Result) (v float64, unmeasured string)

	series  string  // for a latency, its name in Series
	samples float64 // for a percentile, the number of operations that it needs
}

// unit says how a metric's bound is written, and how its value is shown.
type unit int

const (
	inNumbers unit = iota
	inNanos
	inBytes
	inShare
)

// metrics lists the metrics that are neither latencies nor paths in the record. Of two with the same name, the second
// applies to a bound in percent.
var metrics = []metric{
	{name: "ops_per_s", unit: inNumbers, value: func(r *Result) (float64, string) {
		return r.Throughput.OpsPerSec, ""
	}},
	{name: "failed", unit: inNumbers, value: func(r *Result) (float64, string) {
		return float64(r.Throughput.Failed), ""
	}},
	{name: "failed", unit: inShare, value: func(r *Result) (float64, string) {
		return r.Throughput.share(r.Throughput.Failed), ""
	}},
	{name: "unknown", unit: inNumbers, value: func(r *Result) (float64, string) {
		return float64(r.Throughput.Unknown), ""
	}},
	{name: "unknown", unit: inShare, value: func(r *Result) (float64, string) {
		return r.Throughput.share(r.Throughput.Unknown), ""
	}},
	{name: "unavailable", unit: inNanos, value: unavailable},
	{name: "recovered", unit: inNanos, value: recovered},
	{name: "outage", unit: inNanos, value: func(r *Result) (float64, string) {
		return worst(r, r.OutageLength), ""
	}},
	{name: "failed_during", unit: inShare, value: failedDuring},
	{name: "hit_rate", unit: inShare, value: func(r *Result) (float64, string) {
		if rate, ok := r.Store.HitRate(); ok {
			return rate, ""
		}
		return 0, "no key was read"
	}},
	{name: "pipe_share", unit: inShare, value: (*Result).pipeShare},
}

// share returns n as a fraction of the operations that have an outcome.
func (t *Throughput) share(n uint64) float64 {
	return float64(n) / float64(max(t.Ops+t.Failed+t.Unknown, 1))
}

// pipeShare returns the throughput as a fraction of the bare pipe's, which is a closed loop of writes on loopback.
func (r *Result) pipeShare() (share float64, unmeasured string) {
	if c := &r.Config; r.Limits.PipeOpsPerSec == 0 || c.Network() != "" || c.elsewhere() || c.Reads > 0 || c.Rate > 0 ||
		r.Latency.Reads != nil {
		return 0, "it needs the baselines, and a closed loop of writes on loopback"
	}
	return r.Throughput.OpsPerSec / r.Limits.PipeOpsPerSec, ""
}

func failedDuring(r *Result) (most float64, unmeasured string) {
	for _, f := range r.Faults {
		if f.FaultCost == nil || f.EndedDuring == 0 {
			return 0, "no operation ended during a fault"
		}
		most = max(most, f.FailedShare())
	}
	return most, ""
}

// unavailable returns the longest outage, whether or not an injected fault caused it.
func unavailable(r *Result) (float64, string) {
	if len(r.Faults) == 0 && r.Throughput.LongestGap == 0 {
		return 0, "the record has no times between acknowledgements"
	}
	return max(float64(r.Throughput.LongestGap), worst(r, func(f *Fault) int64 { return f.Unavailable })), ""
}

func recovered(r *Result) (float64, string) {
	if slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.RateBefore == 0 && f.Recovered != Never }) {
		return 0, "no throughput was measured before a fault"
	}
	return worst(r, func(f *Fault) int64 { return f.Recovered }), ""
}

// NeedsFault reports whether only a run with an injected fault can measure the objective.
func (s SLO) NeedsFault() bool {
	return s.metric != nil && (s.metric.name == "figures.catch_up_ns" ||
		slices.Contains([]string{"recovered", "outage", "failed_during", "faults"}, strings.Split(s.metric.name, ".")[0]))
}

var latencyName = regexp.MustCompile(`^(?:([a-z]+)\.)?(count|max|mean|p999|p([0-9]{1,2}(?:\.[0-9]+)?|100))$`)

// latency returns the metric for a name such as p95, reads.count or writes.p99.9, or nil if the name is not a latency. It
// also accepts p999, which is how records spell p99.9.
func latency(name string) *metric {
	parts := latencyName.FindStringSubmatch(name)
	if parts == nil {
		return nil
	}
	series, mean, count := cmp.Or(parts[1], "response"), parts[2] == "mean", parts[2] == "count"
	// This cannot fail, because the pattern matched.
	q, _ := strconv.ParseFloat(cmp.Or(parts[3], map[string]string{"p999": "99.9"}[parts[2]], "100"), 64)
	if q == 0 || !slices.Contains(Series, series) {
		return nil
	}
	m := &metric{name: name, unit: inNanos, series: series}
	if count {
		m.unit = inNumbers
	}
	if q < 100 {
		m.samples = math.Round(100 / (100 - q))
	}
	m.value = func(r *Result) (float64, string) {
		series := r.seriesFor(series)
		l := r.LatencyOf(series)
		if need := m.samples; float64(l.Count) < need {
			return 0, fmt.Sprintf("%s needs %s operations, and the run has %s", name, Count(need),
				Count(float64(l.Count)))
		} else if count {
			return float64(l.Count), ""
		} else if l.Count == 0 {
			return 0, "the run has no " + series
		} else if mean {
			return float64(l.Mean), ""
		}
		if v, ok := map[float64]int64{50: l.P50, 90: l.P90, 99: l.P99, 99.9: l.P999, 100: l.Max}[q]; ok {
			return float64(v), ""
		}
		h, err := r.Distribution(series)
		if h == nil || err != nil {
			return 0, "the record has no histogram"
		}
		return float64(h.ValueAtQuantile(q)), ""
	}
	return m
}

// worst returns the maximum of a duration over all faults. It treats Never as longer than any bound.
func worst(r *Result, of func(*Fault) int64) (most float64) {
	for i := range r.Faults {
		v := of(&r.Faults[i])
		if v == Never {
			v = math.MaxInt64
		}
		most = max(most, float64(v))
	}
	return most
}

// ParseSLO parses the value of --slo: a metric, one of < <= > >=, and a bound, as in p99<5ms. Latency metrics refer to
// response times, unless they start with a name from Series, as in writes.p99.
func ParseSLO(text string) (SLO, error) {
	fail := func(want string) (SLO, error) {
		return SLO{}, &load.SpecError{Flag: "slo", Given: text, Want: want}
	}
	at := strings.IndexAny(text, "<>")
	if at < 0 {
		return fail("want a metric, a comparison and a bound, as in p99<5ms or ops_per_s>100000")
	}
	s := SLO{Text: text, op: text[at : at+1]}
	bound := text[at+1:]
	if after, ok := strings.CutPrefix(bound, "="); ok {
		s.op, bound = s.op+"=", after
	}
	name, bound := strings.TrimSpace(text[:at]), strings.TrimSpace(bound)
	number, inPercent := strings.CutSuffix(bound, "%")
	var names []string
	s.metric = cmp.Or(latency(name), figure(name, s.op[0] == '<'))
	for i := range metrics {
		if names = append(names, metrics[i].name); names[i] == name && (s.metric == nil || inPercent) {
			s.metric = &metrics[i]
		}
	}
	if s.metric == nil {
		return fail("there is no metric " + strconv.Quote(name) + ": want a percentile such as p95 or writes.p99.9, " +
			"a figure of the JSON record such as cost_per_op.cpu_ns, or one of max, mean, count, " +
			strings.Join(slices.Compact(names), ", "))
	} else if inPercent && strings.HasPrefix(name, "write_latency_ns.") {
		s.metric = s.metric.per(inShare, func(r *Result) int64 { return r.Breakdown.Mean })
	}
	var err error
	want, most := "a number, such as 100000", math.Inf(1)
	switch s.bound, err = strconv.ParseFloat(bound, 64); s.metric.unit {
	case inNanos:
		var d time.Duration
		d, err = time.ParseDuration(bound)
		s.bound, want = float64(d), "a duration with a unit, such as 5ms"
	case inBytes:
		if want = "a size, such as 64MiB"; err != nil {
			var n int64
			n, err = units.ParseBytes(bound)
			s.bound = float64(n)
		}
	case inShare:
		if want, most = "a share, such as 1% or 0.01", 1; inPercent {
			s.bound, err = strconv.ParseFloat(strings.TrimSpace(number)+"e-2", 64) // a division would round twice
		}
	}
	if err != nil || !(s.bound >= 0 && s.bound <= most) {
		return fail("the bound of " + name + " is " + want)
	}
	return s, nil
}

// Check evaluates the objectives against the result, stores them in r.SLOs, and reports whether all were met. No
// objective is met without a measurement.
func (r *Result) Check(slos []SLO) (met bool) {
	met = true
	r.SLOs = nil
	for _, s := range slos {
		s.Value, s.Unmeasured = s.metric.value(r)
		switch s.op {
		case "<":
			s.Met = s.Value < s.bound
		case "<=":
			s.Met = s.Value <= s.bound
		case ">":
			s.Met = s.Value > s.bound
		case ">=":
			s.Met = s.Value >= s.bound
		}
		if r.Latency.Response.Count == 0 {
			s.Unmeasured = "no operation was acknowledged"
		} else if s.NeedsFault() && len(r.Faults) == 0 {
			s.Unmeasured = "no fault was injected"
		}
		s.Met = s.Met && s.Unmeasured == ""
		met = met && s.Met
		r.SLOs = append(r.SLOs, s)
	}
	return met
}

// Excuses reports whether a disturbance of the run can explain that it missed s, which Check has filled in.
func (r *Result) Excuses(s SLO) bool {
	figure := reason.Throughput
	switch m := s.metric; {
	case s.Unmeasured != "" && r.latencyFor(s).Count > 0: // too few samples
	case s.Unmeasured != "" || m.unit == inBytes && !strings.HasSuffix(m.name, "_per_s"):
		return false
	case strings.Contains(m.name, "cpu"):
		figure = reason.CPUTime
	case m.unit == inNanos || strings.Contains(m.name, "_ns"):
		figure = reason.Latencies
	}
	return r.Validity.Disturbed() && r.Validity.affects()&figure != 0
}

// Shown formats the measured value with its unit. For an objective that was decoded from a record, it parses Text to
// find the unit.
func (s SLO) Shown() string {
	m := s.metric
	if m == nil {
		if p, err := ParseSLO(s.Text); err == nil {
			m = p.metric
		}
	}
	switch {
	case s.Unmeasured != "":
		return "nothing (" + s.Unmeasured + ")"
	case m == nil:
		return strconv.FormatFloat(s.Value, 'g', 6, 64)
	case m.unit == inNumbers:
		return Count(s.Value)
	case m.unit == inBytes:
		return Bytes(s.Value)
	case m.unit == inShare:
		return percent(s.Value)
	case s.Value >= math.MaxInt64:
		return "never"
	}
	return Duration(int64(s.Value))
}
