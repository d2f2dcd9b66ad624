package result

import (
	"math"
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

	metric *metric
	op     string
	bound  float64
}

// metric is a quantity that an objective can set a bound on.
type metric struct {
	name  string
	nanos bool // the metric is a duration
	value func(*Result) float64
}

var metrics = []metric{
	{"p50", true, func(r *Result) float64 { return float64(r.Latency.Response.P50) }},
	{"p90", true, func(r *Result) float64 { return float64(r.Latency.Response.P90) }},
	{"p99", true, func(r *Result) float64 { return float64(r.Latency.Response.P99) }},
	{"p999", true, func(r *Result) float64 { return float64(r.Latency.Response.P999) }},
	{"max", true, func(r *Result) float64 { return float64(r.Latency.Response.Max) }},
	{"mean", true, func(r *Result) float64 { return float64(r.Latency.Response.Mean) }},
	{"ops_per_s", false, func(r *Result) float64 { return r.Throughput.OpsPerSec }},
	{"failed", false, func(r *Result) float64 { return float64(r.Throughput.Failed) }},
	{"unknown", false, func(r *Result) float64 { return float64(r.Throughput.Unknown) }},
	{"unavailable", true, func(r *Result) float64 { return worst(r, func(f *Fault) int64 { return f.Unavailable }) }},
	{"recovered", true, func(r *Result) float64 { return worst(r, func(f *Fault) int64 { return f.Recovered }) }},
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
	for i := range metrics {
		names[i] = metrics[i].name
		if names[i] == name {
			s.metric = &metrics[i]
		}
	}
	if s.metric == nil {
		return fail("there is no metric " + strconv.Quote(name) + ": want one of " + strings.Join(names, ", "))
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
// objective is met if no operation was acknowledged.
func (r *Result) Check(slos []SLO) (met bool) {
	met = true
	r.SLOs = nil
	for _, s := range slos {
		s.Value = s.metric.value(r)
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
			s.Met = false
		}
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
	case m == nil:
		return strconv.FormatFloat(s.Value, 'g', 6, 64)
	case !m.nanos:
		return Count(s.Value)
	case s.Value >= math.MaxInt64:
		return "never"
	}
	return Duration(int64(s.Value))
}
