package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Search finds the highest open-loop rate at which a cluster meets its objectives.
type Search struct {
	From      float64 // initial rate, in operations per second
	To        float64 // highest rate to try; 0 means rateMax
	Repeats   int     // runs per rate, decided by majority; must be odd
	Precision float64 // largest final gap between a passing and a failing rate; 0.05 is 5%
}

const (
	rateMin = 1
	rateMax = 1e8
	step    = 2 // factor by which the rate grows until it misses the objectives
)

// First implements Plan.
func (p *Search) First(c bench.Config) (bench.Config, error) {
	c.Load.Rate = p.From
	switch {
	case len(c.SLOs) == 0:
		return c, fmt.Errorf("search needs an objective, as in --slo 'p99<5ms'")
	case !(p.From >= rateMin) || p.From > rateMax:
		return c, fmt.Errorf("--from %v: it must be operations per second, from %d to %.0f", p.From, rateMin,
			float64(rateMax))
	case p.To != 0 && p.To < p.From:
		return c, fmt.Errorf("--to %v is below --from %v", p.To, p.From)
	case p.Repeats < 1 || p.Repeats%2 == 0:
		return c, fmt.Errorf("--rounds %d: it must be an odd number: the majority decides", p.Repeats)
	case !(p.Precision > 0 && p.Precision < 1):
		return c, fmt.Errorf("--precision: it must be a share below 100%%, as in 5%%")
	}
	return c, nil
}

// curveShares lists the fractions of the best rate that are measured to complete the curve, unless the search already
// measured a nearby rate.
var curveShares = []float64{0.25, 0.5, 0.75, 0.9}

// Run implements Plan. It doubles the rate until the objectives are missed, then bisects between the highest passing
// rate and the lowest failing rate.
func (p *Search) Run(ctx context.Context, l *Lab) (Record, error) {
	s := &search{ctx: ctx, lab: l, plan: *p, length: map[float64]time.Duration{}}
	if s.plan.To == 0 || s.plan.To > rateMax {
		s.plan.To = rateMax
	}
	err := s.all()
	if err != nil && (!errors.Is(err, errEnd) && !errors.Is(err, bench.ErrInterrupted) ||
		len(s.points) == 0) {
		return nil, err
	}
	return s.record(errors.Is(err, bench.ErrInterrupted)), nil
}

// errEnd ends a search early.
var errEnd = errors.New("search: safety violated")

type search struct {
	ctx       context.Context
	lab       *Lab
	plan      Search
	points    []*SearchPoint
	best      float64 // highest rate at which most runs met the objectives, or 0
	missed    float64 // lowest rate at which most runs missed them, or 0
	violated  *result.Result
	unchecked []string // see result.Safety.NotChecked
	system    *result.System
	length    map[float64]time.Duration // of the runs at the rates that need more than the configured duration
}

func (s *search) all() error {
	low, high, err := s.bracket()
	if err != nil {
		return err
	}
	s.missed = high
	if low == 0 {
		return nil
	}
	// The lower bound is based on a single run. Confirm it by majority, and step down until a rate is confirmed.
	for {
		met, err := s.majority(low)
		if err != nil {
			return err
		}
		if met {
			break
		}
		s.missed = low
		if p := s.point(low); p.missedWhileBusy() && p.count(func(m *Measured) bool { return m.Met && !m.Busy }) > p.quietMisses() {
			return nil // the rate passed before the disturbance began, so it is the lower bound
		}
		if low = s.below(low); low == 0 {
			return nil
		}
	}
	s.best = low
	for s.missed != 0 && s.missed/s.best > 1+s.plan.Precision {
		rate := round(math.Sqrt(s.best * s.missed))
		if rate <= s.best || rate >= s.missed {
			break
		}
		met, err := s.majority(rate)
		if err != nil {
			return err
		}
		if met {
			s.best = rate
		} else {
			s.missed = rate
		}
	}
	return s.curve()
}

// bracket returns the highest rate that met the objectives and the lowest that missed them. Either is 0 if there is no
// such rate.
func (s *search) bracket() (low, high float64, err error) {
	rate := round(s.plan.From)
	for {
		met, err := s.quick(rate)
		if err != nil {
			return 0, 0, err
		}
		switch {
		case met && (high != 0 || rate >= s.plan.To):
			return rate, high, nil
		case met:
			low, rate = rate, round(min(rate*step, s.plan.To))
		case low != 0 || rate/step < rateMin:
			return low, rate, nil
		default:
			high, rate = rate, round(rate/step)
		}
	}
}

// below returns the next lower rate that was measured, or else half the rate. It returns 0 if that would be below
// rateMin.
func (s *search) below(rate float64) (next float64) {
	for _, p := range s.points {
		if p.Rate < rate {
			next = max(next, p.Rate)
		}
	}
	if next == 0 && rate/step >= rateMin {
		next = round(rate / step)
	}
	return next
}

// round rounds a rate to three significant digits, which is enough for a search with 5% precision.
func round(rate float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(rate))-2)
	return math.Round(rate/unit) * unit
}

// quick reports whether the objectives are met at rate. One passing run is enough, but a miss must be confirmed by
// majority.
func (s *search) quick(rate float64) (bool, error) {
	p := s.point(rate)
	if len(p.Runs) == 0 {
		if err := s.measure(p); err != nil {
			return false, err
		}
	}
	if p.met() > 0 {
		return true, nil
	}
	return s.majority(rate)
}

// majority measures until more than half of the repeats have met the objectives, or missed them.
func (s *search) majority(rate float64) (bool, error) {
	p, half := s.point(rate), s.plan.Repeats/2
	for {
		switch met := p.met(); {
		case met > half:
			return true, nil
		case len(p.Runs)-met > half, met == 0 && len(p.Runs)+p.repeated() > half: // repetitions never outvote a pass
			return false, nil
		}
		if err := s.measure(p); err != nil {
			return false, err
		}
	}
}

// curve measures additional rates to fill gaps in the latency-throughput curve.
func (s *search) curve() error {
	for _, share := range curveShares {
		rate := round(share * s.best)
		near := slices.ContainsFunc(s.points, func(p *SearchPoint) bool { return math.Abs(p.Rate/rate-1) < 0.15 })
		if near || rate < rateMin {
			continue
		}
		if err := s.measure(s.point(rate)); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) point(rate float64) *SearchPoint {
	for _, p := range s.points {
		if p.Rate == rate {
			return p
		}
	}
	p := &SearchPoint{Rate: rate}
	s.points = append(s.points, p)
	return p
}

// run makes a run at rate. If that has too few samples to tell whether it meets the objectives, run makes a longer one.
func (s *search) run(rate float64) (*result.Result, error) {
	for {
		c := s.lab.Config
		c.Load.Rate = rate
		c.Load.Seed += uint64(s.lab.runs)
		c.Load.Duration = max(c.Load.Duration, s.length[rate])
		r, err := s.lab.measure(s.ctx, c, false)
		if err != nil || c.Load.Ops > 0 || !r.Judge(metricOf(FigureOps)).Usable() || r.Refutes(c.SLOs) {
			return r, err
		}
		longer := result.Extend(c.Load.Duration, r.Shortfall(c.SLOs))
		if longer == c.Load.Duration {
			return r, nil
		}
		s.length[rate] = longer
		s.lab.Log("%s/s: too few samples; measuring for %s", result.Count(rate), longer)
	}
}

// measure adds a run at p's rate. A miss on a busy machine is repeated, and counts once if the repetitions miss too.
func (s *search) measure(p *SearchPoint) error {
	var disturbed []Measured
	err := s.lab.retry(s.ctx, func(bool) error {
		r, err := s.run(p.Rate)
		if err != nil {
			return err
		}
		s.system = r.System
		s.unchecked = r.Safety.NotChecked
		if r.Violates() {
			s.violated = r
			return errEnd
		}
		m := measured(r, s.lab.Config.SLOs)
		if r.Partial {
			if len(p.Runs) == 0 && r.Throughput.Ops > 0 { // keep a partial run if it is the only one at this rate
				m.Met, m.Valid, m.Reasons = false, false, append(m.Reasons, "interrupted")
				p.Runs = append(p.Runs, m)
			}
			return bench.ErrInterrupted
		}
		s.lab.Log("%s/s: %s", result.Count(p.Rate), m.words())
		m.Repeated = len(disturbed)
		if m.Busy && !m.Met {
			disturbed = append(disturbed, m)
			return rounds.ErrDisturbed
		}
		p.Runs, disturbed = append(p.Runs, m), nil
		return nil
	})
	if err == nil && disturbed != nil {
		p.Runs = append(p.Runs, disturbed[len(disturbed)-1])
	}
	// Every point on the curve needs at least one run.
	s.points = slices.DeleteFunc(s.points, func(p *SearchPoint) bool { return len(p.Runs) == 0 })
	return err
}

// measured extracts the fields that the search needs from a run.
func measured(r *result.Result, slos []result.SLO) Measured {
	m := Measured{
		Valid: r.Validity.Verdict == result.Valid, Reasons: r.Validity.Reasons, OpsPerSec: r.Throughput.OpsPerSec,
		Response: r.Latency.Response, Service: r.Latency.Service, Lag: r.Latency.Lag, Busy: r.Judge().Busy,
		Limit: r.Bottleneck.Text,
	}
	if r.Unanswered("response") > 0 {
		m.RankedResponse = r.Ranked("response")
		m.RankedService = r.Ranked("service")
	}
	usable := r.Judge(metricOf(FigureOps)).Usable()
	met := r.Check(slos)
	for _, slo := range r.SLOs {
		if !slo.Met {
			m.Missed = append(m.Missed, slo.Text)
			if usable && !r.Excuses(slo) {
				m.Busy = false // a quiet machine would miss this objective too
			}
		}
	}
	m.Met = met && usable // each objective has checked its own samples
	if !m.Met {
		// Check whether the objectives would have been met without the queueing delay in the generator.
		sent := *r
		sent.Throughput.Unsent = 0
		sent.Throughput.Expired = 0
		sent.Latency.Response = r.Latency.Service
		if h := r.Histograms; h != nil && h.Service != "" {
			sent.Histograms = &result.Histograms{Response: h.Service}
		}
		m.Generator = sent.Check(slos) && r.Latency.Lag.P99 > r.Latency.Service.P99
	}
	if i := slices.Index(r.Validity.Codes, reason.GeneratorLate); m.Generator && i >= 0 {
		m.WhyLate = r.Validity.Reasons[i]
	} else if l := r.Bottleneck.Limit; m.Generator && (l == result.LimitGenerator || l == result.LimitInflight) {
		m.WhyLate = r.Bottleneck.Text
	}
	return m
}

// KindSearch is the kind of a SearchRecord.
const KindSearch = "search"

// Verdicts of a search. The verdict can also be result.Violated.
const (
	Found     = "found"
	None      = "none"      // no rate met the objectives
	Generator = "generator" // the load generator was the bottleneck, so Best is a lower bound
	Busy      = "busy"      // other processes disturbed the search, so Best is a lower bound
)

// SearchRecord is the result of a Search. Best is the highest rate at which most runs met the objectives, and Missed is
// the lowest rate above it at which they did not. Either is 0 if there is no such rate.
type SearchRecord struct {
	Head
	Partial   bool           `json:"partial"`
	Verdict   string         `json:"verdict"`
	SLOs      []string       `json:"slos"`
	Best      float64        `json:"best_ops_per_s"`
	Missed    float64        `json:"missed_ops_per_s"`
	Seed      uint64         `json:"seed"`
	Notes     []string       `json:"notes,omitempty"`
	Curve     []*SearchPoint `json:"curve"` // sorted by rate
	Violation *result.Safety `json:"violation,omitempty"`
	System    *result.System `json:"system,omitempty"`
}

// SearchPoint holds the runs at one rate.
type SearchPoint struct {
	Rate float64    `json:"rate"`
	Runs []Measured `json:"runs"`
}

// Measured is one run at a rate. Latencies are nanoseconds.
type Measured struct {
	Met       bool           `json:"met"`             // the run met all objectives, perhaps despite a disturbance
	Busy      bool           `json:"busy,omitempty"`  // the machine was busy, and that can explain any miss
	Limit     string         `json:"limit,omitempty"` // see result.Bottleneck.Text
	Valid     bool           `json:"valid"`
	Reasons   []string       `json:"reasons,omitempty"`
	Missed    []string       `json:"missed,omitempty"`
	Generator bool           `json:"generator_late,omitempty"` // operations were served in time but sent late
	WhyLate   string         `json:"why_late,omitempty"`       // the cause and the remedy, if the run names them
	OpsPerSec float64        `json:"ops_per_s"`
	Response  result.Latency `json:"response_ns"`
	Service   result.Latency `json:"service_ns"`
	Lag       result.Latency `json:"lag_ns"`
	Repeated  int            `json:"repeated,omitempty"` // the misses on a busy machine that this run replaces

	// These fields are like Response and Service for all operations. They are zero if all were answered.
	RankedResponse result.Latency `json:"ranked_response_ns,omitzero"`
	RankedService  result.Latency `json:"ranked_service_ns,omitzero"`
}

// ranked returns a copy of m whose Response and Service cover the unanswered operations too.
func (m Measured) ranked() Measured {
	m.Response = cmp.Or(m.RankedResponse, m.Response)
	m.Service = cmp.Or(m.RankedService, m.Service)
	return m
}

func (p *SearchPoint) met() int     { return p.count(func(m *Measured) bool { return m.Met }) }
func (p *SearchPoint) invalid() int { return p.count(func(m *Measured) bool { return !m.Valid }) }

func (p *SearchPoint) quietMisses() int {
	return p.count(func(m *Measured) bool { return !m.Met && !m.Busy })
}

func (p *SearchPoint) repeated() (n int) {
	for _, m := range p.Runs {
		n += m.Repeated
	}
	return n
}

// missedWhileBusy reports whether most misses at this rate happened on a busy machine.
func (p *SearchPoint) missedWhileBusy() bool {
	return 2*p.count(func(m *Measured) bool { return m.Busy && !m.Met }) > len(p.Runs)-p.met()
}

// count returns the number of runs that satisfy the predicate.
func (p *SearchPoint) count(is func(*Measured) bool) (n int) {
	for i := range p.Runs {
		if is(&p.Runs[i]) {
			n++
		}
	}
	return n
}

func (m *Measured) words() string {
	s := fmt.Sprintf("%s ops/s, p50 %s, p99 %s: ", result.Count(m.OpsPerSec), result.Duration(m.ranked().Response.P50),
		result.Duration(m.ranked().Response.P99))
	switch {
	case m.Met:
		return s + "met"
	case !m.Valid:
		return s + "not met, invalid: " + strings.Join(m.Reasons, "; ")
	}
	return s + "missed " + strings.Join(m.Missed, ", ")
}

// Middle returns a copy of the run with the median p99. Its Response and Service cover the unanswered operations too.
func (p *SearchPoint) Middle() *Measured {
	var runs []Measured
	for _, m := range p.Runs {
		runs = append(runs, m.ranked())
	}
	slices.SortFunc(runs, func(a, b Measured) int { return cmp.Compare(a.Response.P99, b.Response.P99) })
	return &runs[(len(runs)-1)/2]
}

func (s *search) record(partial bool) *SearchRecord {
	r := &SearchRecord{
		Head: Head{schemaVersion, KindSearch}, Partial: partial, Verdict: Found, Seed: s.lab.Config.Load.Seed,
		Curve: []*SearchPoint{}, System: s.system,
	}
	for _, slo := range s.lab.Config.SLOs {
		r.SLOs = append(r.SLOs, slo.Text)
	}
	if s.violated != nil {
		r.Verdict, r.Violation = result.Violated, &s.violated.Safety
		return r
	}
	if s.unchecked != nil {
		r.Notes = append(r.Notes, "not checked: "+strings.Join(s.unchecked, "; "))
	}
	r.Best, r.Missed, r.Curve = s.best, s.missed, s.points
	slices.SortFunc(r.Curve, func(a, b *SearchPoint) int { return cmp.Compare(a.Rate, b.Rate) })
	busy := s.missed != 0 && s.point(s.missed).missedWhileBusy()
	if partial || busy && s.best == 0 { // report the best rate found so far
		for _, p := range r.Curve {
			if p.met() > p.quietMisses() {
				r.Best = max(r.Best, p.Rate)
			}
		}
	}
	if busy {
		r.Verdict = Busy
		r.Notes = append(r.Notes, fmt.Sprintf("other processes or long pauses disturbed the runs that missed the objectives "+
			"at %s/s, so the cluster may do more; repeat the search when the machine is quiet", result.Count(s.missed)))
		if r.Missed <= r.Best {
			r.Missed = 0
		}
		return r
	}
	if r.Best == 0 {
		r.Verdict = None
	} else if s.missed == 0 && !partial {
		r.Notes = append(r.Notes, "the objectives are met at the highest rate that --to allows")
	}
	for _, p := range s.points {
		if p.Rate != s.missed {
			continue
		}
		late := p.count(func(m *Measured) bool { return m.Generator })
		if late > 0 && 2*late >= len(p.Runs)-p.met() {
			r.Verdict = Generator
			why := "the cause is unclear; if they waited for earlier operations, raise --inflight"
			for _, m := range p.Runs {
				why = cmp.Or(m.WhyLate, why)
			}
			r.Notes = append(r.Notes, fmt.Sprintf("at %s/s the generator is the limit, not the cluster: operations were "+
				"served in time but sent late; %s", result.Count(p.Rate), why))
		} else if n := p.count(func(m *Measured) bool { return !m.Valid && !m.Met }); n > 0 {
			bad := p.Runs[slices.IndexFunc(p.Runs, func(m Measured) bool { return !m.Valid && !m.Met })]
			r.Notes = append(r.Notes, fmt.Sprintf("at %s/s %d of %d runs were invalid and did not meet the objectives: %s",
				result.Count(p.Rate), n, len(p.Runs), strings.Join(bad.Reasons, "; ")))
		}
	}
	return r
}

// Outcome implements Record.
func (r *SearchRecord) Outcome() (verdict string, partial bool) { return r.Verdict, r.Partial }

// Page implements Record.
func (r *SearchRecord) Page() *render.Page {
	p := &render.Page{Name: "paxbench search", Title: strings.Join(r.SLOs, ", "), Width: 120}
	p.Add("", "", r.table())
	if isForeign(r.System) {
		p.Parts = append(p.Parts, r.System.Part())
	}
	p.Say("RESULT", "%s", r.sentence())
	for _, point := range r.Curve {
		if limit := point.Middle().Limit; point.Rate == r.Missed && limit != "" {
			p.Say("LIMIT", "at %s/s, %s", result.Count(point.Rate), limit)
		}
	}
	for _, note := range r.Notes {
		p.Say("NOTE", "%s", note)
	}
	return p
}

func (r *SearchRecord) sentence() string {
	tail := ""
	if r.Partial {
		tail = " (interrupted: this is a partial result)"
	}
	if r.Verdict == Busy {
		tail = " (the machine was busy: this is a lower bound)"
	}
	switch {
	case r.Verdict == result.Violated:
		if isForeign(r.System) {
			found := append([]string{fmt.Sprintf("%d lost", r.Violation.Lost)}, r.Violation.Details...)
			return "SAFETY VIOLATED: " + strings.Join(found[:min(len(found), 2)], "; ") + "; performance numbers are withheld"
		}
		return fmt.Sprintf("SAFETY VIOLATED: %d lost, %d duplicated, %d otherwise wrong; performance numbers are withheld",
			r.Violation.Lost, r.Violation.Duplicated, r.Violation.Wrong+r.Violation.Rejected)
	case r.Best == 0:
		return "no rate was found that meets the objectives" + tail
	case r.Missed == 0:
		return fmt.Sprintf("%s operations/s or more meet the objectives%s", result.Count(r.Best), tail)
	}
	return fmt.Sprintf("%s operations/s meet the objectives, %s do not%s", result.Count(r.Best),
		result.Count(r.Missed), tail)
}

// table returns the latency-throughput curve. For each rate it shows the run with the median p99.
func (r *SearchRecord) table() render.Table {
	t := render.Table{Head: []string{"rate", "ops/s", "p50", "p90", "p99", "p99.9", "service p99", "met", ""},
		Left: map[int]bool{8: true}}
	for _, p := range r.Curve {
		m, mark := p.Middle(), ""
		if p.Rate == r.Best {
			mark = "<- best"
		} else if n := p.invalid(); n > 0 {
			mark = fmt.Sprintf("%d invalid", n)
		}
		if n := p.repeated(); n > 0 {
			mark = strings.TrimSpace(fmt.Sprintf("%s (%d repeated)", mark, n))
		}
		l := &m.Response
		t.Add(result.Count(p.Rate), result.Count(m.OpsPerSec), result.Duration(l.P50), result.Duration(l.P90),
			result.Duration(l.P99), result.Duration(l.P999),
			result.Duration(m.Service.P99), fmt.Sprintf("%d of %d", p.met(), len(p.Runs)), mark)
	}
	return t
}
