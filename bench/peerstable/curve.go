package peerstable

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
)

// KindCurve is the kind of a Curve.
const KindCurve = "curve"

// Curve is the engine over loads, with the window that it chooses and with fixed ones.
type Curve struct {
	Head
	Config  CurveConfig   `json:"config"`
	Env     env.Info      `json:"env"`
	Cells   []Cell        `json:"cells"`   // the loads
	Windows []int         `json:"windows"` // slots; 0: adapting
	Samples []CurveSample `json:"samples"`
	Invalid []Invalid     `json:"invalid"` // sessions without samples, and why
}

// CurveConfig is how a curve was made.
type CurveConfig struct {
	Sessions int           `json:"sessions"` // clusters, one after the other
	Rounds   int           `json:"rounds"`   // in each, of all loads with all windows
	Replicas int           `json:"replicas"`
	Fixed    int           `json:"default_fixed"` // the window that is the engine's bound, and was its default before it adapted
	GOGC     int           `json:"gogc"`
	Procs    int           `json:"procs,omitempty"` // as in Engine
	Warmup   time.Duration `json:"warmup_ns"`
	Length   time.Duration `json:"length_ns"`
	Delay    time.Duration `json:"delay_ns,omitempty"` // of what a replica sends to another
}

// CurveSample is one load with one window in one round.
type CurveSample struct {
	Round     int     `json:"round"`
	Cell      int     `json:"cell"`
	Window    int     `json:"window"`
	PerSecond float64 `json:"commands_per_s"`
	Latency   Times   `json:"latency_ns"`
}

// DecodeCurve reads a record; where names it in errors.
func DecodeCurve(b []byte, where string) (*Curve, error) {
	c, err := decode[Curve](b, where, KindCurve)
	if err != nil {
		return nil, err
	}
	for i, s := range c.Samples {
		if s.Cell < 0 || s.Cell >= len(c.Cells) || !slices.Contains(c.Windows, s.Window) {
			return nil, fmt.Errorf("%s: sample %d is of load %d and window %d, which are not among those of the record", where, i, s.Cell, s.Window)
		}
	}
	return c, nil
}

// Of is the median of a value over the rounds; 0: there is none.
func (c *Curve) Of(cell, window int, what func(CurveSample) float64) float64 {
	var v []float64
	for _, s := range c.Samples {
		if s.Cell == cell && s.Window == window {
			v = append(v, what(s))
		}
	}
	return median(v)
}

// Open reports whether the loads are open loops, at a rate each. Otherwise they are closed ones.
func (c *Curve) Open() bool { return len(c.Cells) > 0 && c.Cells[0].PerSecond > 0 }

// worth is what a window is judged by, the more the better: the rate that a closed loop reaches; of an open one, which has its rate,
// the inverse of the p50.
func (c *Curve) worth(s CurveSample) float64 {
	if c.Open() {
		return 1e9 / float64(max(s.Latency.P50, 1))
	}
	return s.PerSecond
}

// shown is that as a reader knows it.
func (c *Curve) shown(cell, window int) string {
	v := c.Of(cell, window, c.worth)
	if c.Open() {
		return nanos(1e9 / v)
	}
	return result.Count(v)
}

// ratio is the worth of the adapting window by that of a fixed one: the median over the rounds' ratios, and the interval for it that order
// statistics give, with a chance of about 19 in 20.
func (c *Curve) ratio(cell, window int) string {
	var v []float64
	for _, a := range c.Samples {
		for _, b := range c.Samples {
			if a.Cell == cell && b.Cell == cell && a.Window == 0 && b.Window == window && a.Round == b.Round && b.PerSecond > 0 {
				v = append(v, c.worth(a)/c.worth(b))
			}
		}
	}
	if len(v) == 0 {
		return ""
	}
	slices.Sort(v)
	n := float64(len(v))
	k := max(0, int((n-1.96*math.Sqrt(n))/2))
	return fmt.Sprintf("%.2f (%.2f - %.2f)", median(v), v[k], v[len(v)-1-k])
}

// Markdown is the table: a row for each load.
func (c *Curve) Markdown() string {
	var b strings.Builder
	loop, compared := "closed loop", "the adapting window's rate by that"
	if c.Open() {
		loop, compared = "open loop", "the p50, which stands in the columns, by the adapting window's: above 1 the adapting one is the faster. That"
	}
	if d := c.Config.Delay; d > 0 {
		loop += fmt.Sprintf("; what a replica sends to another arrives %s later, through a proxy, which takes processor time of its own", d)
	}
	fmt.Fprintf(&b, "\n%d replicas, one process each, fsync before every acknowledgement, null state machine, %s; %d sessions of %d rounds, in each of which all windows take turns at each load for %s on the same cluster; medians. %s; %s, took %s.\n",
		c.Config.Replicas, loop, c.Config.Sessions, c.Config.Rounds, c.Config.Length, machine(&c.Env), c.Started.Format(time.DateOnly), c.Elapsed.Round(time.Second))
	fmt.Fprintf(&b, "Ratio: %s of the best fixed window, and of that of %d slots, the bound; the median of the rounds' ratios, and its interval of 95%%. That the best of several windows is partly luck counts against the adapting one.\n", compared, c.Config.Fixed)
	if c.Partial {
		b.WriteString(interrupted)
	}
	t := table.Table{Head: []string{"load", "adapting"}}
	for _, w := range c.fixed() {
		t.Head = append(t.Head, fmt.Sprintf("window %d", w))
	}
	t.Head = append(t.Head, "best fixed", "ratio", fmt.Sprintf("ratio to %d", c.Config.Fixed), "p99", "p99, best fixed")
	p99 := func(s CurveSample) float64 { return float64(s.Latency.P99) }
	for i, cell := range c.Cells {
		best := c.Best(i)
		row := []string{cell.String(), c.shown(i, 0)}
		for _, w := range c.fixed() {
			row = append(row, c.shown(i, w))
		}
		t.Add(append(row, fmt.Sprint(best), c.ratio(i, best), c.ratio(i, c.Config.Fixed), nanos(c.Of(i, 0, p99)), nanos(c.Of(i, best, p99)))...)
	}
	b.WriteString("\n" + t.Markdown())
	for _, v := range c.Invalid {
		fmt.Fprintf(&b, "\n- %s\n", table.Escape(v.String()))
	}
	return b.String()
}

func (c *Curve) fixed() []int {
	return slices.DeleteFunc(slices.Clone(c.Windows), func(w int) bool { return w == 0 })
}

// Best is the fixed window with the highest median worth at a load.
func (c *Curve) Best(cell int) (window int) {
	most := 0.0
	for _, w := range c.fixed() {
		if v := c.Of(cell, w, c.worth); v > most {
			most, window = v, w
		}
	}
	return window
}
