package compare

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Page returns the human-readable report.
func (t *Trend) Page() *render.Page {
	p := &render.Page{Name: "paxbench trend", VerdictFirst: true}
	if len(t.Commits) > 0 {
		p.Setup = []render.Line{{Name: "commits", Text: fmt.Sprintf("%d, from %s to %s; threshold %.3g%%",
			len(t.Commits), t.Commits[0], t.Commits[len(t.Commits)-1], 100*t.Threshold)}}
	}
	for _, failure := range t.Failures {
		p.Say("FAILED", "%s", failure)
	}
	moves, judged, few := map[int]bool{}, false, false // moves holds the commits at which any timing moved
	for i, s := range t.Series {
		name, prefix := "TIMINGS", ""
		if len(t.Series) > 1 {
			name, prefix = fmt.Sprintf("SERIES %d", i+1), fmt.Sprintf("series %d, ", i+1)
		}
		rows := render.Table{Head: []string{"", "commits", "first", "last", "noise", "moves", "last 40 commits"},
			Left: map[int]bool{6: true}, Drawn: map[int]bool{6: true}}
		for _, track := range s.Tracks {
			noise, moved, n := "-", "-", len(track.Points)
			if few = few || track.Levels == nil; track.Levels != nil {
				noise, moved = fmt.Sprintf("±%.1f%%", 100*track.Noise), fmt.Sprint(len(track.Levels)-1)
				judged = true
				for _, l := range track.Levels[1:] {
					moves[l.First] = true
				}
				t.sayMoves(p, prefix, &track)
			}
			rows.Add(track.Name, fmt.Sprint(n), show(track.Name, track.Points[0].Center),
				show(track.Name, track.Points[n-1].Center), noise, moved, sparkline(track.Points[max(n-40, 0):]))
		}
		p.Add(name, s.Name, rows)
	}
	switch {
	case len(moves) == 1:
		p.Title = "the timings moved at 1 commit"
	case len(moves) > 1:
		p.Title = fmt.Sprintf("the timings moved at %d commits", len(moves))
	case judged:
		p.Title = "no move is shown"
	default:
		p.Title = "too few commits"
	}
	if t.Failures != nil {
		p.Title = "some runs failed; " + p.Title
	}
	if few {
		p.Say("NOTE", "a timing needs usable runs of %d commits to tell a move from noise", RunsMin)
	}
	for _, note := range t.Notes {
		p.Say("NOTE", "%s", note)
	}
	return p
}

// sayMoves names the commits at which a timing moved. It also mentions a last commit that is far from its level.
func (t *Trend) sayMoves(p *render.Page, prefix string, track *Track) {
	for i, l := range track.Levels[1:] {
		before, where := track.Levels[i], "at "+t.Commits[l.First]
		if before.Last+1 < l.First {
			where = fmt.Sprintf("after %s and no later than %s", t.Commits[before.Last], t.Commits[l.First])
		}
		p.Say(strings.ToUpper(l.Verdict), "%s%s: %s %s, from %s to %s", prefix, track.Name, signed(l.Change), where,
			show(track.Name, before.Value), show(track.Name, l.Value))
	}
	level, last := track.Levels[len(track.Levels)-1], track.Points[len(track.Points)-1]
	if change := last.Center/level.Value - 1; last.Commit > level.Last && math.Abs(change) > t.Threshold {
		p.Say("UNCLEAR", "%s%s: %s at the last commit, %s; the next commit will show whether that is a move", prefix,
			track.Name, signed(change), t.Commits[last.Commit])
	}
}

// sparkline draws one character per point, scaled from the lowest to the highest value.
func sparkline(points []TrendPoint) string {
	heights := []rune("▁▂▃▄▅▆▇█")
	low, high := math.Inf(1), 0.0
	for _, p := range points {
		low, high = min(low, p.Center), max(high, p.Center)
	}
	span := cmp.Or(max(high-low, 0.1*low), 1) // a nearly constant timing must not look restless
	var b strings.Builder
	for _, p := range points {
		b.WriteRune(heights[int(math.Round((p.Center-low)/span*float64(len(heights)-1)))])
	}
	return b.String()
}

// ActionEntry is an entry of the JSON array that github-action-benchmark reads with the tools customBiggerIsBetter and
// customSmallerIsBetter.
type ActionEntry struct {
	Name  string  `json:"name"`
	Unit  string  `json:"unit"`
	Value float64 `json:"value"`
	Range string  `json:"range,omitempty"`
	Extra string  `json:"extra"`
}

var actionUnits = map[result.Unit]string{result.Number: "count", result.Nanoseconds: "ns", result.Size: "bytes",
	result.Share: "share", result.PerSecond: "ops/s"}

// ActionEntries returns the last commit's throughput if bigger is true, and its other timings otherwise. The action
// keeps the history itself. It is an error if that commit has no usable run, because the action would attribute an
// older commit's figures to it.
func (t *Trend) ActionEntries(bigger bool) (all []ActionEntry, err error) {
	for _, s := range t.Series {
		for _, track := range s.Tracks {
			last := track.Points[len(track.Points)-1]
			if last.Commit != len(t.Commits)-1 || (track.Better == higher) != bigger {
				continue
			}
			e := ActionEntry{Name: track.Name + ": " + s.Name, Unit: actionUnits[metricNamed(track.Name).Unit],
				Value: last.Center,
				Extra: fmt.Sprintf("commit %s, runs: %d", t.Commits[last.Commit], last.N)}
			if spread := max(last.Hi-last.Center, last.Center-last.Lo); spread > 0 {
				e.Range = fmt.Sprintf("± %.0f", spread)
			}
			all = append(all, e)
		}
	}
	if all == nil {
		return nil, errors.New("the last commit has no valid run with these timings; 'paxbench trend' without " +
			"--format says which runs were left out")
	}
	return all, nil
}
