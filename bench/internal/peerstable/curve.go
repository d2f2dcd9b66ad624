package peerstable

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// KindCurve is the value of Head.Kind in a Curve.
const KindCurve = "curve"

// Curve records how the engine performs across a range of loads, both with its adaptive window and with fixed windows.
type Curve struct {
	Head
	Config  CurveConfig   `json:"config"`
	Env     env.Info      `json:"env"`
	Cells   []Cell        `json:"cells"`   // the loads that were measured
	Windows []int         `json:"windows"` // window sizes in slots; 0 is the adaptive window
	Samples []CurveSample `json:"samples"`
	Invalid []Invalid     `json:"invalid"` // sessions that produced no samples, with the reason
}

// CurveConfig holds the settings that a Curve was measured with.
type CurveConfig struct {
	Sessions int           `json:"sessions"` // number of clusters, started one after the other
	Rounds   int           `json:"rounds"`   // rounds per session; a round runs every load with every window
	Replicas int           `json:"replicas"`
	Fixed    int           `json:"default_fixed"` // the engine's default limit on the adaptive window
	GOGC     int           `json:"gogc"`
	Procs    int           `json:"procs,omitempty"` // see Engine.Procs
	Warmup   time.Duration `json:"warmup_ns"`
	Length   time.Duration `json:"length_ns"`
	Delay    time.Duration `json:"delay_ns,omitempty"` // delay added to each message between replicas
}

// CurveSample is the measurement of one load with one window in one round.
type CurveSample struct {
	Round     int     `json:"round"`
	Cell      int     `json:"cell"`
	Window    int     `json:"window"`
	PerSecond float64 `json:"commands_per_s"`
	Latency   Times   `json:"latency_ns"`
}

// DecodeCurve decodes a Curve. Error messages start with where, which is usually the file name.
func DecodeCurve(b []byte, where string) (*Curve, error) {
	c, err := decode[Curve](b, where, KindCurve)
	if err != nil {
		return nil, err
	}
	for i, s := range c.Samples {
		if s.Cell < 0 || s.Cell >= len(c.Cells) || !slices.Contains(c.Windows, s.Window) {
			return nil, fmt.Errorf("%s: sample %d refers to load %d and window %d, but the record does not list both",
				where, i, s.Cell, s.Window)
		}
	}
	return c, nil
}

// Of returns the median of what(sample) over all rounds for a cell and window. It returns 0 if there are no samples.
func (c *Curve) Of(cell, window int, what func(CurveSample) float64) float64 {
	var v []float64
	for _, s := range c.Samples {
		if s.Cell == cell && s.Window == window {
			v = append(v, what(s))
		}
	}
	return median(v)
}

// Open reports whether the loads are open loops at fixed rates, as opposed to closed loops.
func (c *Curve) Open() bool { return len(c.Cells) > 0 && c.Cells[0].PerSecond > 0 }

// score returns the number that windows are ranked by; higher is better. For a closed loop it is the throughput. An
// open loop has a fixed rate, so its score is the inverse of the p50 latency.
func (c *Curve) score(s CurveSample) float64 {
	if c.Open() {
		return 1e9 / float64(max(s.Latency.P50, 1))
	}
	return s.PerSecond
}

// shown formats the median score of a window as a throughput or a p50 latency.
func (c *Curve) shown(cell, window int) string {
	v := c.Of(cell, window, c.score)
	if c.Open() {
		return nanos(1e9 / v)
	}
	return result.Count(v)
}

// ratio formats the score of the adaptive window divided by the score of a fixed window. It gives the median of the
// per-round ratios, with its confidence interval.
func (c *Curve) ratio(cell, window int) string {
	v := rounds.Ratios(c.Samples, c.score, func(a, b CurveSample) bool {
		return a.Cell == cell && b.Cell == cell && a.Window == 0 && b.Window == window && a.Round == b.Round &&
			b.PerSecond > 0
	})
	if len(v) == 0 {
		return ""
	}
	return stats.OfMedian(v, 0.95).Format(stats.Verb("%.2f"))
}

// Markdown returns the record as a Markdown table with one row per load.
func (c *Curve) Markdown() string {
	var b strings.Builder
	loop, compared := "closed loop", "the adaptive window's throughput divided by the fixed window's"
	if c.Open() {
		loop, compared = "open loop",
			"the fixed window's p50 divided by the adaptive window's (the window columns show the p50)"
	}
	if d := c.Config.Delay; d > 0 {
		loop += fmt.Sprintf("; a proxy, which uses CPU time too, delays each message between replicas by %s", d)
	}
	fmt.Fprintf(&b, "\n%d replicas, one process each, fsync before every acknowledgement, null state machine, %s. "+
		"There were %d sessions of %d rounds. In each round, every window ran every load for %s on the same cluster. "+
		"The figures are medians. Machine: %s. Recorded on %s in %s.\n",
		c.Config.Replicas, loop, c.Config.Sessions, c.Config.Rounds, c.Config.Length, machine(&c.Env),
		c.Started.Format(time.DateOnly), c.Elapsed.Round(time.Second))
	fmt.Fprintf(&b, "\nEach ratio is %s, so above 1 the adaptive window is faster. "+
		"It is given for the best fixed window and for a window of %d slots, the default limit. "+
		"The value is the median of the per-round ratios, with its 95%% confidence interval, or with fewer than 6 "+
		"rounds its range. "+
		"Picking the best of several noisy results favors the fixed windows.\n", compared, c.Config.Fixed)
	if c.Partial {
		b.WriteString(interrupted)
	}
	t := render.Table{Head: []string{"load", "adaptive"}}
	for _, w := range c.fixed() {
		t.Head = append(t.Head, fmt.Sprintf("window %d", w))
	}
	t.Head = append(t.Head, "best fixed window", "ratio to best", fmt.Sprintf("ratio to window %d", c.Config.Fixed),
		"p99, adaptive", "p99, best fixed")
	p99 := func(s CurveSample) float64 { return float64(s.Latency.P99) }
	for i, cell := range c.Cells {
		best := c.Best(i)
		row := []string{cell.String(), c.shown(i, 0)}
		for _, w := range c.fixed() {
			row = append(row, c.shown(i, w))
		}
		t.Add(append(row, fmt.Sprint(best), c.ratio(i, best), c.ratio(i, c.Config.Fixed), nanos(c.Of(i, 0, p99)),
			nanos(c.Of(i, best, p99)))...)
	}
	b.WriteString("\n" + t.Markdown())
	for _, v := range c.Invalid {
		fmt.Fprintf(&b, "\n- %s\n", render.EscapeMarkdown(v.String()))
	}
	return b.String()
}

func (c *Curve) fixed() []int {
	return slices.DeleteFunc(slices.Clone(c.Windows), func(w int) bool { return w == 0 })
}

// Best returns the fixed window that performed best at a load: the one with the highest median throughput in a closed
// loop, or the lowest median p50 in an open loop.
func (c *Curve) Best(cell int) (window int) {
	most := 0.0
	for _, w := range c.fixed() {
		if v := c.Of(cell, w, c.score); v > most {
			most, window = v, w
		}
	}
	return window
}
