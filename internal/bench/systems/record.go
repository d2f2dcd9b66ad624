package systems

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// Kind is the kind of a Record.
const Kind = "systems"

const schemaVersion = 1

// Record is the result of a comparison. It holds every sample, and its methods compute the medians.
type Record struct {
	experiment.Head
	Partial bool          `json:"partial"`
	Started time.Time     `json:"started"`
	Elapsed time.Duration `json:"elapsed_ns"`
	Seed    uint64        `json:"seed"`
	Plan    Plan          `json:"plan"`

	Config  result.Config             `json:"config"` // the settings of the first run
	Env     env.Info                  `json:"env"`
	Hosts   []env.Host                `json:"hosts,omitempty"`
	Systems map[string]*result.System `json:"systems"` // lacks a system that never started

	Curves  []Curve  `json:"curves"`
	Outages []Outage `json:"outages"`
}

// Trial holds what is recorded about every cluster.
type Trial struct {
	System       string `json:"system"`
	Round        int    `json:"round"`
	Safety       string `json:"safety"` // result.OK, Violated or Unchecked
	Linearizable string `json:"linearizable,omitempty"`
	Acked        uint64 `json:"acked"`               // acknowledged writes that the audit checked
	Violation    string `json:"violation,omitempty"` // describes the violation
	Error        string `json:"error,omitempty"`     // why the run failed
}

// Curve is one round of the latency part for one system.
type Curve struct {
	Trial
	Points []Point `json:"points"`
}

// Point is one slice of a closed loop.
type Point struct {
	Outstanding int         `json:"outstanding"`
	OpsPerSec   float64     `json:"ops_per_s"`
	P50         int64       `json:"p50_ns"`
	P99         int64       `json:"p99_ns"`
	Invalid     string      `json:"invalid,omitempty"`
	Code        reason.Code `json:"code,omitempty"` // the code of Invalid; empty in old records
}

// Outage is one run with one fault.
type Outage struct {
	Trial
	Fault string `json:"fault"`
	// Outage is result.Never if the system did not recover within Plan.Down. It means nothing if the run failed or
	// violated safety.
	Outage  int64         `json:"outage_ns"`
	Invalid []string      `json:"invalid,omitempty"`
	Codes   []reason.Code `json:"codes,omitempty"` // the codes of Invalid; empty in old records
}

// judge records the safety verdict of a run.
func (t *Trial) judge(run *result.Result) {
	t.Safety, t.Linearizable, t.Acked = run.Safety.Verdict, run.Safety.Linearizable, run.Safety.Acked
	if run.Violates() {
		t.Safety, t.Violation = result.Violated, run.SafetyWords()
	}
}

func (o *Outage) invalidate(why reason.Reason) {
	o.Invalid, o.Codes = append(o.Invalid, why.Text), append(o.Codes, why.Code)
}

func (t *Trial) fail(err error) {
	if err != nil {
		t.Error = err.Error()
	}
}

// progress returns figures and the safety verdict, or else what went wrong.
func (t *Trial) progress(figures string) string {
	switch {
	case t.Safety == result.Violated:
		return "SAFETY VIOLATED: " + t.Violation
	case t.Error != "":
		return "FAILED: " + t.Error
	}
	return figures + "; safety " + t.Safety
}

func (c *Curve) progress() string {
	var rates []string
	for _, p := range c.Points {
		rates = append(rates, fmt.Sprintf("%s/s at %d", result.Count(p.OpsPerSec), p.Outstanding))
	}
	return c.Trial.progress(strings.Join(rates, ", "))
}

func (o *Outage) progress() string {
	if o.Outage == result.Never {
		return o.Trial.progress("did not recover in time")
	}
	return o.Trial.progress(result.Duration(o.Outage))
}

// Decode decodes a record. It returns nil, nil if text is not the record of a comparison.
func Decode(text []byte) (*Record, error) {
	var head experiment.Head
	if json.Unmarshal(text, &head) != nil || head.Kind != Kind {
		return nil, nil
	}
	if head.SchemaVersion > schemaVersion {
		return nil, fmt.Errorf("schema_version %d, and this build reads %d: use the build that recorded it",
			head.SchemaVersion, schemaVersion)
	}
	r := &Record{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, err
	}
	if p := &r.Plan; len(p.Systems) == 0 || max(len(p.Systems), len(p.Outstanding), len(p.Faults)) > ListMax {
		return nil, errors.New("the record's plan was not written by 'paxbench systems'")
	}
	return r, nil
}

// ListMax is the most systems, and the most points on a curve, in one comparison.
const ListMax = 32

// trials returns the trials of both parts.
func (r *Record) trials() (all []Trial) {
	for _, c := range r.Curves {
		all = append(all, c.Trial)
	}
	for _, o := range r.Outages {
		all = append(all, o.Trial)
	}
	return all
}

// Outcome implements experiment.Record. A run that only the machine disturbed does not count as invalid: the report
// marks it, and parallel runs always disturb each other.
func (r *Record) Outcome() (verdict string, partial bool) {
	all := r.trials()
	switch {
	case slices.ContainsFunc(all, func(t Trial) bool { return t.Safety == result.Violated }):
		return result.Violated, r.Partial
	case slices.ContainsFunc(all, func(t Trial) bool { return t.Error != "" }):
		return experiment.Failed, r.Partial
	case slices.ContainsFunc(r.flaws(), func(f flaw) bool { return !f.Code.ByMachine() }):
		return result.Invalid, r.Partial
	}
	return result.OK, r.Partial
}

// A flaw is one reason why a sample is invalid.
type flaw struct {
	system, where string
	reason.Reason
}

func (r *Record) flaws() (all []flaw) {
	for _, c := range r.Curves {
		for _, p := range c.Points {
			if p.Invalid != "" {
				all = append(all, flaw{c.System, fmt.Sprintf("%d outstanding", p.Outstanding), reason.Read(p.Code, p.Invalid)})
			}
		}
	}
	for _, o := range r.Outages {
		if v := (result.Validity{Reasons: o.Invalid, Codes: o.Codes}); len(o.Invalid) > 0 {
			all = append(all, flaw{o.System, o.Fault, cmp.Or(v.First(result.BySystem), v.First(result.BySetup),
				v.First(result.ByMachine))})
		}
	}
	return all
}

// Cell summarizes the rounds of one system at one load or under one fault.
type Cell struct {
	// Figure has no values if no round measured it, or if any round violated safety. Its Disturbed field counts all
	// invalid rounds.
	experiment.Figure
	Runs, Failed, Violated int
	Unrecovered            int // rounds in which the outage did not end in time
}

// unrecovered stands for an outage that did not end in time. It sorts last, and experiment.Unfinished recognizes it.
const unrecovered = float64(1 << 62)

// add counts a round. value is 0 if the round did not measure it.
func (c *Cell) add(t *Trial, value float64, invalid bool) {
	switch c.Runs++; {
	case t.Safety == result.Violated:
		c.Violated++
	case t.Error != "":
		c.Failed++
	case value > 0:
		if c.Values = append(c.Values, value); invalid {
			c.Disturbed++
		}
		if value == unrecovered {
			c.Unrecovered++
		}
	}
}

func (c Cell) summarized() Cell {
	if disturbed := c.Disturbed; c.Violated > 0 || len(c.Values) == 0 {
		c.Figure = experiment.Figure{}
	} else {
		c.Figure = experiment.NewFigure(c.Values)
		c.Disturbed = disturbed
	}
	return c
}

// Latency summarizes one system's slices with the given number of outstanding calls.
func (r *Record) Latency(system string, outstanding int) (rate, p50, p99 Cell) {
	for _, c := range r.Curves {
		if c.System != system {
			continue
		}
		var p Point
		if i := slices.IndexFunc(c.Points, func(p Point) bool { return p.Outstanding == outstanding }); i >= 0 {
			p = c.Points[i]
		}
		rate.add(&c.Trial, p.OpsPerSec, p.Invalid != "")
		p50.add(&c.Trial, float64(p.P50), p.Invalid != "")
		p99.add(&c.Trial, float64(p.P99), p.Invalid != "")
	}
	return rate.summarized(), p50.summarized(), p99.summarized()
}

// Outage summarizes one system's runs with the given fault.
func (r *Record) Outage(system, fault string) (c Cell) {
	for _, o := range r.Outages {
		if o.System != system || o.Fault != fault {
			continue
		}
		value := float64(o.Outage)
		if o.Outage == result.Never {
			value = unrecovered
		}
		c.add(&o.Trial, value, len(o.Invalid) > 0)
	}
	return c.summarized()
}
