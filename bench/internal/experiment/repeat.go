package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Repeat measures one configuration several times, each time on a new cluster and with the next seed.
type Repeat struct {
	Rounds   int
	RetryFor time.Duration // total time for repeating runs that the machine disturbed
}

// First implements Plan.
func (p *Repeat) First(c bench.Config) (bench.Config, error) {
	if c.History != "" {
		return c, errors.New("--history saves one run, so it cannot be used with --rounds; a run that violates safety " +
			"always saves its history")
	}
	return c, nil
}

// Run implements Plan. If a round fails, Run records the error and continues.
func (p *Repeat) Run(ctx context.Context, l *Lab) (Record, error) {
	rows, ended := repeated(l.Config, p.Rounds, p.RetryFor).run(ctx, l)
	runs, err := runsIn(rows, ended)
	if err != nil {
		return nil, err
	}
	return &RepeatRecord{Head{schemaVersion, KindRepeat}, ended != nil, summaryOf(rows), runs}, nil
}

// KindRepeat is the kind of a RepeatRecord.
const KindRepeat = "repeat"

// RepeatRecord is the result of a Repeat experiment.
type RepeatRecord struct {
	Head
	Partial bool             `json:"partial"`
	Summary Summary          `json:"summary"`
	Runs    []*result.Result `json:"runs"` // the rounds that have a result, in order
}

// Outcome implements Record. It returns the most severe verdict of any round.
func (r *RepeatRecord) Outcome() (verdict string, partial bool) { return r.Summary.Outcome, r.Partial }

// Page implements Record.
func (r *RepeatRecord) Page() *render.Page {
	s := &r.Summary
	p := &render.Page{Name: "paxbench run", Title: fmt.Sprintf("%d rounds", s.Rounds)}
	if r.Partial {
		p.Title += ", interrupted"
	}
	each := render.Table{Head: []string{"seed", "ops/s", "p50", "p99", "failed", "unknown", "safety", ""},
		Left: map[int]bool{6: true, 7: true}}
	for i, run := range r.Runs {
		if run = run.Shown(); i == 0 {
			p.Name = "paxbench " + cmp.Or(run.Name, "run")
			p.Title += "; " + run.Title()
			for _, f := range run.Facts() {
				p.Setup = append(p.Setup, render.Line{Name: f[0], Text: f[1]})
			}
		}
		var row SweepRow
		row.set(run)
		cells := slices.Repeat([]string{"-"}, 5)
		if t := &run.Throughput; !run.Voided {
			l := run.Ranked("response")
			cells = []string{result.Count(row.Ops), result.Duration(l.P50), result.Duration(l.P99),
				result.Count(float64(t.Failed)), result.Count(float64(t.Unknown))}
		} else {
			p.Say("SAFETY", "VIOLATED: seed %d: %s", run.Seed, run.SafetyWords())
		}
		for _, o := range run.SLOs {
			if !o.Met {
				p.Say("SLO", "MISSED: seed %d: %s, measured %s", run.Seed, o.Text, o.Shown())
			} else if o.Caveat != "" {
				p.Say("SLO", "met: seed %d: %s, measured %s", run.Seed, o.Text, o.Shown())
			}
		}
		each.Add(slices.Concat([]string{fmt.Sprint(run.Seed)}, cells, []string{run.Safety.Short(), row.words()})...)
	}
	p.Add("MEDIANS", "", r.medians())
	addClasses(p, []Summary{*s})
	if len(r.Runs) > 0 {
		r.Runs[0].AddSystem(p)
	}
	p.Add("ROUNDS", "", each)
	p.Say("VERDICT", "%s", s.verdict())
	said := map[string]bool{"": true}
	for _, run := range r.Runs {
		if b := run.Shown().Bottleneck; !said[b.Limit] { // rounds that disagree each get their sentence
			said[b.Limit] = true
			p.Say("LIMIT", "seed %d: %s", run.Seed, b.Text)
		}
	}
	explain(p, []Summary{*s})
	return p
}

func (r *RepeatRecord) medians() render.Table {
	t := render.Table{Head: []string{"", "median (interval)"}, Left: map[int]bool{1: true}}
	for _, m := range result.Metrics() {
		if f, ok := r.Summary.Figures[m.Key]; ok && m.Table != "" {
			t.Add(m.Label, f.Format(m.Key))
		}
	}
	return t
}

// GoBench writes one Go benchmark line for each round, from which benchstat computes its own intervals. The medians and
// the rounds that failed follow as comments.
func (r *RepeatRecord) GoBench(w io.Writer) error {
	for _, run := range r.Runs {
		if err := run.GoBench(w); err != nil {
			return err
		}
	}
	var p render.Page
	explain(&p, []Summary{r.Summary})
	var b strings.Builder
	for _, row := range r.medians().Rows {
		b.WriteString("# median " + row[0] + " " + row[1] + "\n")
	}
	for _, l := range slices.Concat(p.Setup, p.Lines) {
		b.WriteString("# " + render.EscapeLine(l.Text) + "\n")
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write report: %w", err)
	}
	return nil
}
