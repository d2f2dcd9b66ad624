package experiment

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Page implements Record. Its first part is the table of the main figures.
func (r *SweepRecord) Page() *render.Page {
	p := &render.Page{Name: "paxbench sweep", Title: fmt.Sprintf("%d runs, recorded in %s", len(r.Rows), r.Dir),
		VerdictFirst: true}
	all := r.Summarize()
	summariesOnly := len(r.Rows) == 0 && len(all) > 0
	if summariesOnly {
		p.Title = fmt.Sprintf("%d combinations", len(all))
	}
	if r.Partial {
		p.Title += ", interrupted"
	}
	if len(all) == 0 {
		return p
	}
	severalRounds := summariesOnly || len(r.Rows) > len(all)
	r.addSetup(p)
	r.saySafety(p, all)
	r.sayObjectives(p, all)
	conflict := runner.TimeoutConflict(r.runs())
	if conflict != "" {
		p.Say("TIMEOUT", "%s", conflict)
	}
	addTables(p, all, r.objectives(), severalRounds && conflict == "")
	r.addSystems(p)
	if severalRounds {
		p.Setup = append(p.Setup, render.Line{Name: "baseline", Text: all[0].Name()})
		explain(p, all)
	}
	r.sayNotes(p, all, severalRounds)
	if !severalRounds && len(all) > 1 {
		p.Say("NOTE", "each combination ran once, so a difference may be noise; --rounds 6 gives 95%% intervals")
	}
	return p
}

// runs returns the records that the rows have.
func (r *SweepRecord) runs() (all []*result.Result) {
	for _, row := range r.Rows {
		if row.Run != nil {
			all = append(all, row.Run)
		}
	}
	return all
}

// addTables adds the tables that result.Metrics names, and the ratios to the baseline after the first of them.
func addTables(p *render.Page, all []Summary, objectives map[string]metCount, withRatios bool) {
	var names []string
	columns := map[string][]result.Metric{}
	for _, m := range result.Metrics() {
		if m.Table != "" && columns[m.Table] == nil {
			names = append(names, m.Table)
		}
		columns[m.Table] = append(columns[m.Table], m)
	}
	add := func(name, words string, t render.Table) {
		if len(t.Head) > len(all[0].Settings) {
			p.Add(name, words, t)
		}
	}
	main := figureTable(all, columns[names[0]], (*Summary).Cell)
	if len(objectives) > 0 {
		main.Left[len(main.Head)] = true
		main.Head = append(main.Head, "objectives")
		for i := range all {
			main.Rows[i] = append(main.Rows[i], objectives[all[i].Name()].String())
		}
	}
	main.Left[len(main.Head)] = true
	main.Head = append(main.Head, "")
	for i := range all {
		main.Rows[i] = append(main.Rows[i], all[i].verdict())
	}
	legend := ""
	if slices.ContainsFunc(all, hasDisturbedFigure) {
		legend = "* marks a figure that the machine disturbed"
	}
	add(names[0], legend, main)
	if withRatios && len(all) > 1 {
		compared := slices.DeleteFunc(columns[names[0]], func(m result.Metric) bool { return m.Title == "" })
		add("RATIOS", "to "+all[0].Name()+" in the same round; a difference is within noise if its interval includes 1",
			figureTable(all[1:], compared, (*Summary).RatioCell))
	}
	addClasses(p, all)
	for _, name := range names[1:] {
		if anyPositive(all, columns[name]) {
			add(name, "", figureTable(all, columns[name], (*Summary).Cell))
		}
	}
}

func hasDisturbedFigure(s Summary) bool {
	for _, f := range s.Figures {
		if f.Disturbed > 0 {
			return true
		}
	}
	return false
}

func anyPositive(all []Summary, metrics []result.Metric) bool {
	return slices.ContainsFunc(all, func(s Summary) bool {
		return slices.ContainsFunc(metrics, func(m result.Metric) bool { return s.Figures[m.Key].Hi > 0 })
	})
}

// figureTable returns a row for each combination, with its settings and the metrics that any of them measured.
func figureTable(all []Summary, metrics []result.Metric, cell func(*Summary, string) string) render.Table {
	t := render.Table{Rows: make([][]string, len(all)), Left: map[int]bool{}}
	column := func(head string, left bool, of func(*Summary) string) {
		t.Left[len(t.Head)] = left
		t.Head = append(t.Head, head)
		for i := range all {
			t.Rows[i] = append(t.Rows[i], of(&all[i]))
		}
	}
	for k, setting := range all[0].Settings {
		column(setting.Name, true, func(s *Summary) string {
			if k >= len(s.Settings) {
				return "-"
			}
			return s.Settings[k].Value
		})
	}
	hasIntervals := slices.ContainsFunc(all, func(s Summary) bool { return s.Rounds > 1 })
	for _, m := range metrics {
		if slices.ContainsFunc(all, func(s Summary) bool { return cell(&s, m.Key) != "-" }) {
			column(m.Label, hasIntervals, func(s *Summary) string { return cell(s, m.Key) })
		}
	}
	return t
}

// addSetup describes what all runs have in common. The table shows the settings in which they differ.
func (r *SweepRecord) addSetup(p *render.Page) {
	var common [][]string // a name, followed by the clauses of its text
	var machines, faults []string
	for _, row := range r.Rows {
		if row.Run == nil {
			continue
		}
		facts := asPlanned(row.Run).Facts()
		last := len(facts) - 1
		machines = append(machines, facts[last][1])
		faults = append(faults, row.Run.Config.Faults...)
		facts[last] = []string{"cluster", row.Run.Title()}
		clauses := map[string][]string{}
		for _, f := range facts {
			clauses[f[0]] = append([]string{f[0]}, strings.Split(f[1], ", ")...)
			if len(machines) == 1 {
				common = append(common, slices.Clone(clauses[f[0]]))
			}
		}
		for i, line := range common {
			differs := func(clause string) bool { return !slices.Contains(clauses[line[0]], clause) }
			common[i] = append(line[:1], slices.DeleteFunc(line[1:], differs)...)
		}
	}
	for _, line := range append(common, append([]string{"faults"}, distinct(faults)...)) {
		if len(line) > 1 {
			p.Setup = append(p.Setup, render.Line{Name: line[0], Text: strings.Join(line[1:], ", ")})
		}
	}
	for _, machine := range distinct(machines) {
		p.Setup = append(p.Setup, render.Line{Name: "machine", Text: machine})
	}
}

// asPlanned returns a copy of a run with the duration that its settings ask for. The measured durations of equal settings
// differ by a few milliseconds.
func asPlanned(run *result.Result) *result.Result {
	planned := *run
	if d := run.Config.Duration; run.Throughput.Window >= d-d/50 && run.Throughput.Window <= d+d/50 {
		planned.Throughput.Window = d
	}
	return &planned
}

// saySafety adds the verdict of all audits. It is ok only if every run passed one.
func (r *SweepRecord) saySafety(p *render.Page, combinations []Summary) {
	var violations, gaps remarks
	var acked uint64
	passed, linearizable, read := 0, 0, 0
	for _, row := range r.Rows {
		switch {
		case row.Safety == result.OK:
			passed++
		case row.Safety != result.Violated:
			gaps.add(row.name(), "not audited")
		case row.Run == nil:
			violations.add(row.name(), "see "+row.File)
		default:
			violations.add(row.name(), row.Run.SafetyWords())
		}
		if row.Run == nil {
			continue
		}
		s := &row.Run.Safety
		read++
		acked += s.Acked
		if s.Linearizable == result.OK {
			linearizable++
		}
		for _, what := range s.NotChecked {
			gaps.add(row.name(), "not checked: "+what)
		}
		for _, node := range s.Unread {
			gaps.add(row.name(), "not read back: "+node.String())
		}
	}
	words := fmt.Sprintf("%d of %d runs passed the audit", passed, len(r.Rows))
	switch {
	case len(r.Rows) == 0:
	case violations != nil:
		p.Say("SAFETY", "VIOLATED: %s", words)
	case passed < len(r.Rows):
		p.Say("SAFETY", "unknown: %s", words)
	case read < len(r.Rows):
		p.Say("SAFETY", "ok: %s", words)
	default:
		if linearizable > 0 {
			words += fmt.Sprintf(", and %d passed the linearizability check", linearizable)
		}
		p.Say("SAFETY", "ok: %s; %s writes were acknowledged", words, result.Count(float64(acked)))
	}
	violations.say(p, "", combinations)
	gaps.say(p, "", combinations)
}

// sayNotes adds the missed objectives and the notes of the runs. Unless explain has done so, it also says why runs are
// invalid.
func (r *SweepRecord) sayNotes(p *render.Page, combinations []Summary, explained bool) {
	var missed, problems, notes remarks
	for _, row := range r.Rows {
		name := row.name()
		if row.Error != "" {
			problems.add(name, "failed: "+row.Error)
		}
		for _, why := range row.Reasons {
			problems.addSimilar(name, "invalid: "+why)
		}
		if v := row.Why(); v.Disturbed() {
			problems.add(name, v.Affected()+"; the same command repeats such runs")
		}
		if row.Partial {
			notes.add(name, "an interrupted run is left out")
		}
		run := row.Run
		if run == nil && row.Error == "" && row.File != "" {
			notes.add(name, "the run's file is missing or was replaced, so its histograms and notes are not shown")
		}
		if run == nil || run.Violates() {
			continue
		}
		for _, o := range run.SLOs {
			if !o.Met {
				missed.addUnder(o.Text, name, "missed "+o.Text+", measured "+o.Shown())
			} else if o.Caveat != "" {
				missed.addUnder("met "+o.Text, name, "met "+o.Text+", measured "+o.Shown())
			}
		}
		if slices.ContainsFunc(run.Faults, func(f result.Fault) bool { return run.NoFailover(&f) }) {
			notes.add(name, "the outage lasted at least until the repair, so it is not a failover time")
		}
		for _, note := range run.Validity.Notes {
			notes.addSimilar(name, note)
		}
	}
	missed.say(p, "SLO", combinations)
	if !explained {
		problems.say(p, "NOTE", combinations)
	}
	notes.say(p, "NOTE", combinations)
}

// explain adds the lines that explain the summaries' intervals, marks and verdicts to p.
func explain(p *render.Page, all []Summary) {
	level := 1.0
	var notes remarks
	for _, s := range all {
		for _, f := range s.Figures {
			if len(f.Values) != 1 || s.Rounds == 1 { // only one round measures the baselines
				level = min(level, f.Confidence)
			}
		}
		if s.Disturbed > 0 {
			notes.add(s.Name(), fmt.Sprintf("the machine disturbed %d of %d rounds, which marks figures with *; %s",
				s.Disturbed, s.Rounds, s.Affected))
		}
		for _, reason := range s.Reasons {
			if len(all) == 1 {
				notes.add(s.Name(), reason)
			} else {
				notes.addSimilar(s.Name(), reason)
			}
		}
	}
	notes.say(p, "NOTE", all)
	if level == 1 {
		return
	}
	text := "medians over the rounds, with their intervals at " + FormatConfidence(level) + " confidence"
	if level < confidence {
		text += "; 95% takes 6 rounds"
	}
	p.Setup = append(p.Setup, render.Line{Name: "figures", Text: text})
}

// addClasses adds a table of the median response time for each named operation and each place.
func addClasses(p *render.Page, all []Summary) {
	labels := map[string]bool{}
	for _, s := range all {
		for key := range s.Figures {
			if label, ok := strings.CutSuffix(key, classSuffix); ok {
				labels[label] = true
			}
		}
	}
	t := render.Table{Head: append([]string{""}, slices.Sorted(maps.Keys(labels))...)}
	for i := 0; i < len(all) && len(labels) > 0; i++ {
		row := []string{all[i].Name()}
		for _, label := range t.Head[1:] {
			row = append(row, all[i].Cell(label+classSuffix))
		}
		t.Add(row...)
	}
	p.Add("P50", "by operation and place", t)
}

// addSystems adds each distinct description of a system, unless the sweep measured only our engine.
func (r *SweepRecord) addSystems(p *render.Page) {
	if !slices.ContainsFunc(r.Rows, func(row SweepRow) bool { return isForeign(row.System) }) {
		return
	}
	seen := map[string]bool{}
	for _, row := range r.Rows {
		if row.System == nil || seen[fmt.Sprint(*row.System)] {
			continue
		}
		seen[fmt.Sprint(*row.System)] = true
		part := row.System.Part()
		part.Words += ", as in " + (&Point{Settings: row.Settings}).String()
		p.Parts = append(p.Parts, part)
	}
}

// isForeign reports whether s describes a system other than our engine. s may be nil.
func isForeign(s *result.System) bool { return s != nil && s.Name != bench.Own }
