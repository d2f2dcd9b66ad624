package report

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	comparison "github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/reason"
	"github.com/paxbench/paxbench/bench/result"
)

// sampleGrid returns a sweep of sizes and faults, of which "" is none. An operation takes a millisecond for each node,
// and a hundred times as long during a fault.
func sampleGrid(sizes []int, faults ...string) *experiment.SweepRecord {
	phaseAt := func(nanos int) result.Phase {
		h := load.NewHistogram()
		_ = h.RecordValues(int64(nanos), 1000)
		return result.Phase{Response: result.FromHistogram(h), Histogram: result.NewHistogram(h)}
	}
	var runs []*result.Result
	base := faulty()
	for _, nodes := range sizes {
		phases := &result.Phases{Before: phaseAt(nodes * 1e6), During: phaseAt(nodes * 1e8), After: phaseAt(nodes * 2e6)}
		for _, fault := range faults {
			r := *base
			r.Config.Nodes = nodes
			r.Config.Faults, r.Faults = nil, nil
			r.SLOs = nil
			r.Validity = result.Validity{Verdict: result.Valid, Notes: []string{fmt.Sprint("the logs agree in ", nodes)}}
			if fault != "" {
				r.Config.Faults = []string{fault}
				r.Faults = []result.Fault{{At: 1e8, Healed: 9e8, OutageAt: 1e8, Outage: int64(nodes) * 5e7, Writes: phases}}
				r.Validity.Notes = append(r.Validity.Notes, "proxies add latency")
			}
			runs = append(runs, &r)
		}
	}
	return experiment.SweepOf(runs)
}

// TestGrid checks the order of a sweep's page, and that each cell shows its own run on the axes of all cells.
func TestGrid(t *testing.T) {
	r := sampleGrid([]int{3, 5}, "", "kill")
	page := experimentPage(t, r)
	inOrder(t, "grid", page, "<b>safety</b>: ok", "<b>load</b>", "<b>machine</b>", "<th>outage</th><th>failed</th>",
		"<h3>fault=none nodes=3", "<h3>fault=none nodes=5", `class="cells"`,
		"<h3>fault=kill nodes=3", "outage 150 ms", ">before<", "p50 3.00 ms", ">during<", "p50 300 ms", ">after<",
		"p50 6.00 ms", `class="band"`, "<h3>fault=kill nodes=5", "p50 500 ms", "fault=kill: proxies")
	for _, note := range []string{"the logs agree", "proxies add"} {
		if n := strings.Count(page, note); n != 1 {
			t.Errorf("%q stands %d times", note, n)
		}
	}
	g := gridOf(r)
	bin := func(column, phase int) int { return slices.Index(g.shares(g.rows[1][column].phases[phase]), 1) }
	if order := []int{0, bin(0, 0), bin(1, 0) - 1, bin(0, 1), bin(1, 1) - 1}; !slices.IsSorted(order) {
		t.Errorf("3, 5, 300 and 500 ms are not drawn from left to right: %v", order)
	}
	wide := gridOf(sampleGrid([]int{1, 2, 3, 4, 5, 6, 7}, "", "kill"))
	if name := wide.rows[3][2].summary.Name(); name != "fault=kill nodes=7" || wide.rows[3][3] != nil {
		t.Errorf("seven columns must continue below, but the last cell is %s", name)
	}
}

// TestGridWithholdsViolation checks that no format shows a figure of a run that lost a write, or calls the sweep safe.
func TestGridWithholdsViolation(t *testing.T) {
	rows := sampleGrid([]int{3, 5}, "kill").Rows
	rows[1].Run.Safety = violated().Safety
	r := experiment.SweepOf([]*result.Result{rows[0].Run, rows[1].Run})
	var b strings.Builder
	files, err := SweepMarkdown(&b, r, "plots")
	if err := errors.Join(err, CSV(&b, r.Rows)); err != nil {
		t.Fatal(err)
	}
	all := fmt.Sprint(experimentPage(t, r), &b, files)
	inOrder(t, "violated", all, "VIOLATED: 1 of 2", "150 ms", "VIOLATED: 1 of 2", "(./plots/cell-1-1.svg)", ",150000000,")
	if leak := regexp.MustCompile(`>250 ms<.t[dh]|outage 250|250000000|p50 5.00 ms`).FindString(all); leak != "" {
		t.Errorf("the violated run shows %q", leak)
	}
}

// TestSweepExportsKeepText checks that a setting's value stays text in the grid, in Markdown and in a spreadsheet.
func TestSweepExportsKeepText(t *testing.T) {
	r := sampleGrid([]int{3}, "=1+1", markupText)
	var markdown, sheet strings.Builder
	files, err := SweepMarkdown(&markdown, r, "my (plots)")
	if err := errors.Join(err, CSV(&sheet, r.Rows)); err != nil {
		t.Fatal(err)
	}
	for format, text := range map[string]string{"html": fmt.Sprint(gridOf(r).html(), files), "markdown": markdown.String(),
		"text": sheet.String()} {
		if leak := leaks[format].FindString(text) + controlChars.FindString(text); leak != "" {
			t.Errorf("%s has %q", format, leak)
		}
	}
	inOrder(t, "exports", markdown.String()+sheet.String(), "(./my%20%28plots%29/", "\n'=1+1,1,ok,valid,")
}

// TestEveryMetricReachesEveryReader checks that a row in the table of metrics is all that a figure needs.
func TestEveryMetricReachesEveryReader(t *testing.T) {
	sweep := sampleGrid([]int{3}, "kill")
	run := sweep.Rows[0].Run
	runs := slices.Repeat([]*result.Result{run}, 6)
	page := experimentPage(t, sweep)
	for _, m := range result.Metrics() {
		objectivesOf(m.Name+">=0", m.Key+">=0")
		want, measured := m.Of(run)
		if got, ok := sweep.Rows[0].Figures()[m.Key]; ok != measured || ok && got != want {
			t.Errorf("%s: the row has %v, want %v", m.Name, got, want)
		}
		if !measured || want == 0 {
			continue
		}
		if m.Table != "" && !strings.Contains(page, "<th>"+m.Label+"</th>") || !strings.Contains(page, "<h2>"+m.Title) {
			t.Errorf("%s lacks its column or its plot", m.Name)
		}
		gated := comparison.Evaluate(comparison.Sets{A: runs, B: runs}, comparison.Options{Gates: []string{m.Key}})
		if !slices.ContainsFunc(gated.Metrics, func(g comparison.Metric) bool {
			return g.Name == m.Name && g.Gate && g.B.Center == want
		}) {
			t.Errorf("%s is no gate", m.Name)
		}
		tracks := comparison.TrendOf([]string{m.Name}, []comparison.TrendRun{{Result: run}}, 0, false).Series[0].Tracks
		if !slices.ContainsFunc(tracks, func(k comparison.Track) bool { return k.Name == m.Name }) {
			t.Errorf("%s has no trend", m.Name)
		}
	}
}

// TestSweepNotesOverRounds checks a page whose runs differ only by noise. It must keep their duration, explain its
// asterisks, say by how much an objective was missed, and give a shared reason once.
func TestSweepNotesOverRounds(t *testing.T) {
	var runs []*result.Result
	for i, row := range sampleGrid([]int{3, 5, 3, 5}, "kill").Rows {
		r := row.Run
		r.Config.Duration = 4e9
		r.Throughput.Window = 4e9 + int64(i)*1e7
		r.Validity.Add(reason.TooFewSamples.New("only %d samples", 900+i), reason.GeneratorLate.New("late"))
		r.Check(objectivesOf("outage<100ms"))
		runs = append(runs, r)
	}
	page := experimentPage(t, experiment.SweepOf(runs))
	for _, want := range []string{"<b>measured</b>: 4.00 s", "* marks a figure", " samples; late",
		"measured 150 ms (numbers from nodes=3, and 3 more like it)"} {
		if n := strings.Count(page, want); n != 1 {
			t.Errorf("%q appears %d times", want, n)
		}
	}
}

// TestGridShowsUnanswered checks that a cell whose operations timed out does not get the better tail.
func TestGridShowsUnanswered(t *testing.T) {
	r := sampleGrid([]int{3, 5}, "kill")
	during := &r.Rows[0].Run.Faults[0].Writes.During
	during.Failed = 200
	during.Unsent = 50
	inOrder(t, "grid", experimentPage(t, r), "<h3>nodes=3", "p99 3.00 ms", "p50 300 ms, p99 no answer",
		"no answer: 250 operations", ">20%<", "<h3>nodes=5", "p99 500 ms")
}
