package result

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/internal/units"
)

// SLO is a service-level objective. Result.Check fills in the measured value and whether the objective was met.
type SLO struct {
	Text  string  `json:"slo"`   // the objective as the user typed it
	Value float64 `json:"value"` // the measured value: nanoseconds, operations per second, bytes, a fraction or a count
	Met   bool    `json:"met"`
	// Unmeasured says why the run has no value for the objective, which is then not met. It is empty if there is one.
	Unmeasured string `json:"not_measured,omitempty"`
	// Caveat says why the objective is missed although Value is within the bound. In old records it may be met anyway.
	Caveat string `json:"caveat,omitempty"`

	metric *Metric
	op     string
	bound  float64
}

// NeedsFault reports whether only a run with an injected or observed fault can measure the objective.
func (s SLO) NeedsFault() bool { return s.metric != nil && s.metric.NeedsFault }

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
	if s.metric = findMetric(name, s.op[0] == '<'); s.metric == nil {
		return fail(noMetric(name))
	}
	if inPercent && s.metric.whole != nil {
		s.metric = s.metric.per(Share, s.metric.whole)
	}
	var err error
	want, most := "a number, such as 100000", math.Inf(1)
	switch s.bound, err = strconv.ParseFloat(bound, 64); s.metric.Unit {
	case Nanoseconds:
		var d time.Duration
		d, err = time.ParseDuration(bound)
		s.bound, want = float64(d), "a duration with a unit, such as 5ms"
	case Size:
		if want = "a size, such as 64MiB"; err != nil {
			var n int64
			n, err = units.ParseBytes(bound)
			s.bound = float64(n)
		}
	case Share:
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
		if n := float64(r.latencyFor(s).Count); n < s.metric.samples {
			s.Value = 0
			s.Unmeasured = fmt.Sprintf("%s needs %s operations, and the run has %s", s.metric.Name,
				Count(s.metric.samples), Count(n))
		}
		if r.Latency.Response.Count == 0 {
			s.Unmeasured = "no operation was acknowledged"
		} else if s.NeedsFault() && len(r.Faults) == 0 {
			s.Unmeasured = "no fault was injected"
			if r.Config.Cluster == "remote" {
				s.Unmeasured = "no fault was observed; 'outage' needs none"
			}
		}
		s.Met = s.allows(s.Value) && s.Unmeasured == ""
		s.Caveat = r.caveat(s)
		s.Met = s.Met && s.Caveat == ""
		met = met && s.Met
		r.SLOs = append(r.SLOs, s)
	}
	return met
}

// allows reports whether v is within the bound.
func (s SLO) allows(v float64) bool {
	switch s.op {
	case "<":
		return v < s.bound
	case "<=":
		return v <= s.bound
	case ">":
		return v > s.bound
	}
	return v >= s.bound
}

// caveat returns the value of s.Caveat.
func (r *Result) caveat(s SLO) string {
	if !s.Met || s.op[0] != '<' {
		return ""
	}
	return cmp.Or(r.hiddenFailures(s), r.hiddenOutage(s))
}

// hiddenFailures returns why the unanswered operations miss a bound on the failed ones, or "" if they do not. A write
// that times out usually has an unknown outcome, so hardly any may fail throughout an outage.
func (r *Result) hiddenFailures(s SLO) string {
	boundsFailed := strings.TrimPrefix(s.metric.Name, "throughput.") == "failed"
	if !boundsFailed || r.Unanswered("response") == int64(r.Throughput.Failed) {
		return ""
	}
	all, _ := ParseSLO("unanswered" + s.Text[strings.Index(s.Text, s.op):]) // cannot fail: it takes the same bounds
	all.Value, _ = all.metric.value(r)
	if all.allows(all.Value) {
		return ""
	}
	return "with unknown outcomes and unsent operations, it is " + all.Shown()
}

// Excuses reports whether a disturbance of the run can explain that it missed s, which Check has filled in.
func (r *Result) Excuses(s SLO) bool {
	figure := Metric{Unit: PerSecond} // a count of operations follows the rate
	switch m := s.metric; {
	case s.Value == float64(NoAnswer): // a disturbance only delays the answers
		return false
	case s.Unmeasured != "" && r.latencyFor(s).Count > 0: // too few samples
	case s.Unmeasured != "" || m.Unit == Size && !strings.HasSuffix(m.Name, "_per_s"):
		return false
	case m.sensitivity() != 0:
		figure = *m
	}
	return r.Judge(figure).Cause == ByMachine
}

// Shown formats the measured value with its unit. For an objective that was decoded from a record, it parses Text to
// find the unit. Any Caveat follows the value.
func (s SLO) Shown() string {
	if s.Caveat != "" {
		return s.formatValue() + "; but " + s.Caveat
	}
	return s.formatValue()
}

func (s SLO) formatValue() string {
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
	case m.Unit == Number || m.Unit == PerSecond:
		return Count(s.Value)
	case m.Unit == Size:
		return Bytes(s.Value)
	case m.Unit == Share:
		return percent(s.Value)
	case s.Value >= math.MaxInt64:
		return "never"
	}
	return Duration(int64(s.Value))
}
