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
	"github.com/paxbench/paxbench/bench/internal/experiment"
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

	Curves   []Curve   `json:"curves"`
	Outages  []Outage  `json:"outages"`
	LongRuns []LongRun `json:"long_runs,omitempty"`

	Filled    []Filled          `json:"filled,omitempty"`
	NotFilled map[string]string `json:"not_filled,omitempty"` // why a system cannot hold the filled store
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
	Points   []Point `json:"points"`
	Variants []Point `json:"variants,omitempty"`
	InMemory bool    `json:"in_memory,omitempty"` // the cluster measured only the variant Memory
}

func (c *Curve) points() []Point { return slices.Concat(c.Points, c.Variants) }

// Load is a closed loop with a number of callers, which each make one call at a time, or else the variant Open.
type Load struct {
	Outstanding int    `json:"outstanding"`
	Variant     string `json:"variant,omitempty"`
}

// Loads returns the loads of the latency part.
func (p *Plan) Loads() (all []Load) {
	for _, n := range p.Outstanding {
		all = append(all, Load{Outstanding: n})
	}
	for _, v := range Variants {
		if p.has(v) {
			all = append(all, Load{Callers, v})
		}
	}
	if p.OpenRate > 0 && len(p.Outstanding) > 0 {
		all = append(all, Load{Callers, Open})
	}
	for i := 0; i < len(p.Outstanding) && p.LargeValues > 0; i++ {
		all = append(all, Load{p.Outstanding[i], Large})
	}
	return all
}

// LongRun is a closed loop that lasts long enough to include a system's snapshots and compactions.
type LongRun struct {
	Trial
	Point
	WorstSecond float64 `json:"worst_second_ops_per_s"`
	LongestGap  int64   `json:"longest_gap_ns"`
}

// Point is one slice of a load.
type Point struct {
	Load
	OpsPerSec float64      `json:"ops_per_s"`
	P50       int64        `json:"p50_ns"`
	P99       int64        `json:"p99_ns"`
	Invalid   string       `json:"invalid,omitempty"`
	Code      reason.Code  `json:"code,omitempty"`         // the code of Invalid; empty in old records
	Link      *result.Link `json:"busiest_link,omitempty"` // nil unless the network was shaped
	// Ranked covers the unanswered operations too, unlike P50 and P99. It is zero if there were none.
	Ranked result.Latency `json:"ranked_response_ns,omitzero"`
}

func (p *Point) p50() int64 { return cmp.Or(p.Ranked.P50, p.P50) }
func (p *Point) p99() int64 { return cmp.Or(p.Ranked.P99, p.P99) }

// Outage is one run with one fault.
type Outage struct {
	Trial
	Fault string `json:"fault"`
	// Outage is result.Never if the system did not recover within Plan.Down. It means nothing if the run failed or
	// violated safety.
	Outage  int64         `json:"outage_ns"`
	Invalid []string      `json:"invalid,omitempty"`
	Codes   []reason.Code `json:"codes,omitempty"` // the codes of Invalid; empty in old records

	// Ended counts the operations that ended within Plan.Window of the fault, and Failed those among them that failed
	// or have an unknown outcome. Both are 0 if the run did not cover that time. StillFailing is true if failures went
	// on until the repair, after the outage had ended. Old records have none of these.
	Ended        uint64 `json:"ended,omitempty"`
	Failed       uint64 `json:"failed"`
	StillFailing bool   `json:"still_failing,omitempty"`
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
	for _, p := range c.points() {
		rates = append(rates, fmt.Sprintf("%s/s at %s", result.Count(p.OpsPerSec), p.name()))
	}
	return c.Trial.progress(strings.Join(rates, ", "))
}

func (o *Outage) progress() string {
	if o.Outage == result.Never {
		return o.Trial.progress("did not recover in time")
	}
	return o.Trial.progress(fmt.Sprintf("%s, %d of %d operations failed", result.Duration(o.Outage), o.Failed, o.Ended))
}

func (l Load) name() string { return strings.TrimSpace(fmt.Sprint(l.Outstanding, " ", l.Variant)) }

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

// trials returns the trials of all parts.
func (r *Record) trials() (all []Trial) {
	for _, c := range r.Curves {
		all = append(all, c.Trial)
	}
	for _, o := range r.Outages {
		all = append(all, o.Trial)
	}
	for _, l := range r.LongRuns {
		all = append(all, l.Trial)
	}
	for _, f := range r.Filled {
		all = append(all, f.Trial)
	}
	return all
}

// Outcome implements experiment.Record. A run that only the machine disturbed does not count as invalid: the report
// marks it.
func (r *Record) Outcome() (verdict string, partial bool) {
	all := r.trials()
	switch {
	case slices.ContainsFunc(all, func(t Trial) bool { return t.Safety == result.Violated }):
		return result.Violated, r.Partial
	case slices.ContainsFunc(all, func(t Trial) bool { return t.Error != "" }):
		return experiment.Failed, r.Partial
	case slices.ContainsFunc(r.flaws(), func(f flaw) bool { return !f.Usable() }):
		return result.Invalid, r.Partial
	}
	return result.OK, r.Partial
}

// A flaw is one reason why a sample is invalid.
type flaw struct {
	system, where string
	result.Judgement
}

func (r *Record) flaws() (all []flaw) {
	add := func(system, where string, p Point) {
		if p.Invalid != "" {
			v := result.Validity{Reasons: []string{p.Invalid}, Codes: []reason.Code{p.Code}}
			all = append(all, flaw{system, where, v.Judge()})
		}
	}
	for _, c := range r.Curves {
		for _, p := range c.points() {
			add(c.System, r.LoadWords(p.Load), p)
		}
	}
	for _, l := range r.LongRuns {
		add(l.System, "long run", l.Point)
	}
	for _, f := range r.Filled {
		for _, w := range f.Writes {
			add(f.System, "writes to the filled store", w.Point)
		}
		for _, p := range f.Reads {
			add(f.System, "reads of the filled store", p)
		}
	}
	for _, o := range r.Outages {
		why := (&result.Validity{Reasons: o.Invalid, Codes: o.Codes}).Judge().Why
		add(o.System, o.Fault, Point{Invalid: why.Text, Code: why.Code})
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

// Latency summarizes one system's slices with the given load.
func (r *Record) Latency(system string, l Load) (rate, p50, p99 Cell) {
	for _, c := range r.Curves {
		if c.System != system || c.InMemory != (l.Variant == Memory) {
			continue
		}
		p := c.at(l)
		rate.add(&c.Trial, p.OpsPerSec, p.Invalid != "")
		p50.add(&c.Trial, float64(p.p50()), p.Invalid != "")
		p99.add(&c.Trial, float64(p.p99()), p.Invalid != "")
	}
	return rate.summarized(), p50.summarized(), p99.summarized()
}

// at returns the slice with the given load, or the zero value if there is none.
func (c *Curve) at(l Load) Point {
	for _, p := range c.points() {
		if p.Load == l {
			return p
		}
	}
	return Point{}
}

// LikeForLike reports whether each caller had its own client, and this engine synced every write and kept its
// state on disk.
func (r *Record) LikeForLike() bool {
	return r.Plan.OwnClients && r.Plan.Store == "disk" && !r.skipsSyncs()
}

func (r *Record) skipsSyncs() bool { return r.Systems[Own] != nil && !r.Systems[Own].Durable }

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
