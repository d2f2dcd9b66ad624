package result

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// SLO is a service-level objective. Result.Check fills in the measured value and whether the objective was met.
type SLO struct {
	Text  string  `json:"slo"`   // the objective as the user typed it
	Value float64 `json:"value"` // the measured value: nanoseconds, operations per second or a count
	Met   bool    `json:"met"`
	// Unmeasured says why the run has no value for the objective, which is then not met. It is empty if there is one.
	Unmeasured string `json:"not_measured,omitempty"`

	metric *metric
	op     string
	bound  float64
}

// metric is a quantity that an objective can set a bound on.
type metric struct {
	name  string
	nanos bool // the metric is a duration
	// value returns the measured value, or else the reason why there is none.
	value func(*Result) (v float64, unmeasured string)
}

// metrics lists all metrics except the percentiles.
var metrics = []metric{
	{"max", true, func(r *Result) (float64, string) { return float64(r.Latency.Response.Max), "" }},
	{"mean", true, func(r *Result) (float64, string) { return float64(r.Latency.Response.Mean), "" }},
	{"ops_per_s", false, func(r *Result) (float64, string) { return r.Throughput.OpsPerSec, "" }},
	{"failed", false, func(r *Result) (float64, string) { return float64(r.Throughput.Failed), "" }},
	{"unknown", false, func(r *Result) (float64, string) { return float64(r.Throughput.Unknown), "" }},
	{"unavailable", true, unavailable},
	{"recovered", true, recovered},
}

// unavailable returns the longest outage, whether or not an injected fault caused it.
func unavailable(r *Result) (float64, string) {
	if len(r.Faults) == 0 && r.Throughput.LongestGap == 0 {
		return 0, "the record has no times between acknowledgements"
	}
	return max(float64(r.Throughput.LongestGap), worst(r, func(f *Fault) int64 { return f.Unavailable })), ""
}

func recovered(r *Result) (float64, string) {
	if len(r.Faults) == 0 {
		return 0, "no fault was injected"
	}
	if slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.RateBefore == 0 && f.Recovered != Never }) {
		return 0, "no throughput was measured before a fault"
	}
	return worst(r, func(f *Fault) int64 { return f.Recovered }), ""
}

// NeedsFault reports whether only a run with an injected fault can measure the objective.
func (s SLO) NeedsFault() bool { return s.metric != nil && s.metric.name == "recovered" }

var percentileName = regexp.MustCompile(`^p([0-9]{1,2}(\.[0-9]+)?|100)$`)

// percentile returns the metric for a name such as p95 or p99.9, or nil if the name is not a percentile. It also
// accepts p999, which is how records spell p99.9.
func percentile(name string) *metric {
	if name == "p999" {
		name = "p99.9"
	}
	if !percentileName.MatchString(name) {
		return nil
	}
	q, _ := strconv.ParseFloat(name[1:], 64) // cannot fail: the pattern matched
	if q == 0 {
		return nil
	}
	return &metric{name, true, func(r *Result) (float64, string) {
		l := &r.Latency.Response
		if need := math.Round(100 / (100 - q)); q < 100 && float64(l.Count) < need {
			return 0, fmt.Sprintf("%s needs %s operations, and the run has %s", name, Count(need),
				Count(float64(l.Count)))
		}
		if v, ok := map[float64]int64{50: l.P50, 90: l.P90, 99: l.P99, 99.9: l.P999, 100: l.Max}[q]; ok {
			return float64(v), ""
		}
		h, err := r.Distribution("response")
		if h == nil || err != nil {
			return 0, "the record has no histogram"
		}
		return float64(h.ValueAtQuantile(q)), ""
	}}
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
// response times.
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
	name, names := strings.TrimSpace(text[:at]), make([]string, len(metrics))
	s.metric = percentile(name)
	for i := range metrics {
		names[i] = metrics[i].name
		if names[i] == name {
			s.metric = &metrics[i]
		}
	}
	if s.metric == nil {
		return fail("there is no metric " + strconv.Quote(name) + ": want a percentile such as p95 or p99.9, " +
			"or one of " + strings.Join(names, ", "))
	}
	bound = strings.TrimSpace(bound)
	if s.metric.nanos {
		d, err := time.ParseDuration(bound)
		if err != nil || d < 0 {
			return fail("the bound of " + name + " is a duration with a unit, such as 5ms")
		}
		s.bound = float64(d)
		return s, nil
	}
	v, err := strconv.ParseFloat(bound, 64)
	if err != nil || !(v >= 0) {
		return fail("the bound of " + name + " is a number, such as 100000")
	}
	s.bound = v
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
		}
		s.Met = s.Met && s.Unmeasured == ""
		met = met && s.Met
		r.SLOs = append(r.SLOs, s)
	}
	return met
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
	case !m.nanos:
		return Count(s.Value)
	case s.Value >= math.MaxInt64:
		return "never"
	}
	return Duration(int64(s.Value))
}
