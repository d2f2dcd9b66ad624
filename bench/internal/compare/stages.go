package compare

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// stages compares the time that a write spends in each stage. A change that is within the threshold of a write's total
// time counts as the same, however large it is for its stage. It returns nil unless all runs measured the stages alike,
// because a different method moves time from one stage to another.
func (s *Sets) stages(threshold float64) (all []Metric) {
	runs := slices.Concat(s.A, s.B)
	means := values(runs, func(r *result.Result) float64 { return float64(r.Breakdown.Mean) })
	unlike := func(r *result.Result) bool { // without the baselines, the network's time counts as unexplained
		return r.Breakdown.Method != runs[0].Breakdown.Method ||
			(r.Limits.LoopbackRTTP50 == 0) != (runs[0].Limits.LoopbackRTTP50 == 0)
	}
	if len(s.A) == 0 || len(s.B) == 0 || len(means) < len(runs) || slices.ContainsFunc(runs, unlike) {
		return nil
	}
	stages := runs[0].Breakdown.Each()
	for i, stage := range stages {
		m, _ := s.timed(result.Metric{Name: stage.Name}, stageTimes(s.A, i), stageTimes(s.B, i),
			s.level(len(stages)), threshold)
		if m.Verdict != Few && math.Abs(m.change()) < threshold*median(means[:len(s.A)]) {
			m.Verdict = Same
		}
		all = append(all, m)
	}
	return all
}

// stageTimes returns each run's time in a stage, even if it is 0.
func stageTimes(runs []*result.Result, stage int) (nanos []float64) {
	for _, r := range runs {
		nanos = append(nanos, float64(*r.Breakdown.Each()[stage].Nanos))
	}
	return nanos
}

func (m *Metric) change() float64 { return m.B.Center - m.A.Center }

// addStages adds the table of the stages.
func (r *Report) addStages(p *render.Page) {
	t := render.Table{Head: []string{"", "A", "B", "verdict"}, Left: map[int]bool{3: true}}
	for _, m := range r.Stages {
		if m.A.Center == 0 && m.B.Center == 0 { // such as the network without the baselines
			continue
		}
		t.Add(m.Name, show(m.Name, m.A.Center), show(m.Name, m.B.Center), m.Verdict)
	}
	p.Add("WHERE A WRITE'S TIME GOES", "the median of the runs' mean times in each stage", t)
}

// sayStages says which stages changed, beginning with the largest change.
func (r *Report) sayStages(p *render.Page) {
	var changed []string
	byChange := func(a, b Metric) int { return cmp.Compare(math.Abs(b.change()), math.Abs(a.change())) }
	for _, m := range slices.SortedStableFunc(slices.Values(r.Stages), byChange) {
		if m.Verdict == Worse || m.Verdict == Better {
			changed = append(changed, fmt.Sprintf("%s went from %s to %s", m.Name, show(m.Name, m.A.Center), show(m.Name, m.B.Center)))
		}
	}
	if r.Stages != nil {
		p.Say("STAGES", "%s", cmp.Or(strings.Join(changed, "; "), "no stage of a write is shown to have changed"))
	}
}
