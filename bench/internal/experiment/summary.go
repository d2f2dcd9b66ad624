package experiment

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/stats"
	"github.com/paxbench/paxbench/bench/result"
)

// These are some keys of Summary.Figures, which has the Key of each of result.Metrics. Times are in nanoseconds.
const (
	FigureOps = "ops_per_s"
	FigureP50 = "p50_ns"
	FigureP99 = "p99_ns"

	// These figures are per operation, summed over the nodes.
	FigureFsyncs     = "fsyncs"
	FigureLogBytes   = "wal_bytes"
	FigureMessages   = "messages"
	FigureCollisions = "collisions"

	FigureElections = "elections" // won during the load; only this engine counts them

	// These figures are the worst among a run's faults. See result.Fault.
	FigureOutage      = "outage_ns"
	FigureUnavailable = "unavailable_ns"
	FigureGap         = "longest_gap_ns"
)

// noAnswer stands for a time that did not end within its run. Unlike result.Never, it sorts after all other times.
const noAnswer = float64(result.NoAnswer)

// Unfinished reports whether a value of a Figure stands for a time that did not end within its run. That includes a
// median that averages such a time with another one.
func Unfinished(v float64) bool { return v >= noAnswer/2 }

// FormatConfidence formats a confidence level as a percentage. It rounds down, so that it never overstates the level.
func FormatConfidence(level float64) string { return fmt.Sprintf("%.0f%%", math.Floor(100*level)) }

// confidence is the level that intervals aim for. It takes six rounds.
const confidence = 0.95

// verdictMin is the lowest confidence at which a difference is judged. It takes five rounds.
const verdictMin = 0.9

// Figure is the median of a measurement over several rounds, with its confidence interval.
type Figure struct {
	Median float64 `json:"median"`
	Lo     float64 `json:"lo"`
	Hi     float64 `json:"hi"`
	// Confidence is the probability that such an interval holds the true value. With too few rounds for 95%, the
	// interval is the range of the values, and Confidence is lower. It is 0 for one round.
	Confidence float64   `json:"confidence"`
	Values     []float64 `json:"values,omitempty"`    // the value in each round; nil for a ratio
	Disturbed  int       `json:"disturbed,omitempty"` // number of rounds in which a disturbance affected the value
}

// NewFigure returns the median of values and its interval. values must not be empty.
func NewFigure(values []float64) Figure {
	e := stats.OfMedian(values, confidence)
	return Figure{Median: e.Center, Lo: e.Lo, Hi: e.Hi, Confidence: e.Confidence, Values: values}
}

// NewRatio returns the center of positive ratios and its interval, with the same statistics as a comparison. Each ratio
// must come from one round. ratios must not be empty.
func NewRatio(ratios []float64) Figure {
	e := stats.OfRatios(ratios, confidence)
	return Figure{Median: e.Center, Lo: e.Lo, Hi: e.Hi, Confidence: e.Confidence}
}

func (f Figure) estimate() stats.Estimate {
	return stats.Estimate{Center: f.Median, Lo: f.Lo, Hi: f.Hi}
}

// Format returns the median and its interval, in the unit of the figure with the given key. An asterisk marks a figure
// that a disturbance affected.
func (f Figure) Format(key string) string {
	metric := metricOf(key)
	show := func(v float64) string {
		if Unfinished(v) && (metric.NeedsFault || metric.IsOutage()) {
			return "not within the run"
		}
		return metric.Unit.Format(min(v, noAnswer))
	}
	text, lo, hi := show(f.Median), show(f.Lo), show(f.Hi)
	if lo != hi {
		_, unit, _ := strings.Cut(text, " ")
		if unit = " " + unit; !strings.HasSuffix(lo, unit) || !strings.HasSuffix(hi, unit) {
			unit = ""
		}
		text += " (" + f.estimate().Range(func(v float64) string { return strings.TrimSuffix(show(v), unit) }) + ")"
	}
	return text + f.mark()
}

// FormatRatio is like Format for a ratio. It also says if the interval does not show a difference.
func (f Figure) FormatRatio() string {
	show := func(v float64) string {
		if v < 0.1 {
			return fmt.Sprintf("%.2g", v)
		}
		if v >= 10 {
			return result.Count(v)
		}
		return fmt.Sprintf("%.2f", v)
	}
	text := f.estimate().Format(show) + f.mark()
	switch {
	case f.Confidence < verdictMin:
		text += ", too few rounds"
	case f.Lo <= 1 && f.Hi >= 1:
		text += ", within noise"
	}
	return text
}

func (f Figure) mark() string {
	if f.Disturbed > 0 {
		return "*"
	}
	return ""
}

// Summary describes all rounds of one configuration.
type Summary struct {
	Settings []Setting `json:"settings,omitempty"`
	Rounds   int       `json:"rounds"`            // number of rounds that have figures
	Outcome  string    `json:"outcome"`           // the most severe verdict of any round
	Reasons  []string  `json:"reasons,omitempty"` // why rounds failed or are invalid, apart from disturbances
	// Disturbed is the number of rounds that only the machine disturbed. They are part of the figures. Affected says
	// which figures that concerns.
	Disturbed int    `json:"disturbed,omitempty"`
	Affected  string `json:"affected,omitempty"`

	// Figures is empty if any round violated safety. Ratios compares the throughput and the times with the baseline's
	// in the same round. It is empty for the baseline.
	Figures map[string]Figure `json:"figures,omitempty"`
	Ratios  map[string]Figure `json:"ratios,omitempty"`
}

// Name returns the settings that identify the configuration, as in "nodes=3 window=8".
func (s *Summary) Name() string { return (&Point{Settings: s.Settings}).String() }

// Cell returns the formatted figure with the given key, or "-" if it was not measured.
func (s *Summary) Cell(key string) string {
	if f, ok := s.Figures[key]; ok {
		return f.Format(key)
	}
	return "-"
}

// RatioCell is like Cell for the ratio to the baseline.
func (s *Summary) RatioCell(key string) string {
	if f, ok := s.Ratios[key]; ok {
		return f.FormatRatio()
	}
	return "-"
}

// metricOf returns the metric for a key of Summary.Figures. A class's median, or a figure of a later release, has only
// a unit.
func metricOf(key string) result.Metric {
	m, err := result.ParseMetric(key)
	if err != nil && strings.HasSuffix(key, "_ns") {
		m.Unit = result.Nanoseconds
	}
	return m
}

// summarize returns one Summary for each configuration in rows. The first configuration is the baseline.
func summarize(rows []SweepRow) (all []Summary) {
	var groups [][]SweepRow
	index := map[string]int{}
	for _, row := range rows {
		name := fmt.Sprintf("%q", row.Settings)
		if _, ok := index[name]; !ok {
			index[name], groups = len(groups), append(groups, nil)
		}
		groups[index[name]] = append(groups[index[name]], row)
	}
	for i, rounds := range groups {
		s := summaryOf(rounds)
		if i > 0 && s.Figures != nil && all[0].Figures != nil {
			s.Ratios = ratios(rounds, groups[0])
		}
		all = append(all, s)
	}
	return all
}

func summaryOf(rounds []SweepRow) Summary {
	s := Summary{Settings: rounds[0].Settings, Outcome: result.OK}
	var disturbances result.Validity
	values, affected := map[string][]float64{}, map[string]int{}
	for _, row := range rounds {
		s.Outcome = worse(s.Outcome, row.outcome())
		switch {
		case row.Error != "":
			s.Reasons = append(s.Reasons, fmt.Sprintf("round %d failed: %s", row.Repeat, row.Error))
		case row.Partial:
		case row.Why().Disturbed():
			s.Disturbed++
			disturbances.Add(row.Why().All()...)
		case len(row.Reasons) > 0:
			s.Reasons = append(s.Reasons, fmt.Sprintf("round %d is invalid: %s", row.Repeat,
				strings.Join(row.Reasons, "; ")))
		}
		figures := row.Figures()
		if figures != nil {
			s.Rounds++
		}
		for key, v := range figures {
			if values[key] = append(values[key], v); row.affects(key) {
				affected[key]++
			}
		}
	}
	if s.Affected = disturbances.Affected(); s.Outcome == result.Violated || s.Rounds == 0 {
		return s
	}
	s.Figures = map[string]Figure{}
	for key, v := range values {
		f := NewFigure(v)
		f.Disturbed = affected[key]
		s.Figures[key] = f
	}
	return s
}

// ratios pairs each round with the same round of the baseline. A figure gets no ratio if it is missing, zero or
// unfinished in any pair, because leaving out the worst rounds would bias the ratio.
func ratios(rounds, baseline []SweepRow) map[string]Figure {
	base := map[int]*SweepRow{}
	for i := range baseline {
		base[baseline[i].Repeat] = &baseline[i]
	}
	values, affected, unusable := map[string][]float64{}, map[string]int{}, map[string]bool{}
	for _, row := range rounds {
		other := base[row.Repeat]
		if other == nil {
			continue
		}
		own, others := row.Figures(), other.Figures()
		if own == nil || others == nil {
			continue // a run failed or was interrupted, which the outcome reports
		}
		for _, m := range result.Metrics() {
			if m.Unit != result.Nanoseconds && m.Unit != result.PerSecond {
				continue
			}
			key := m.Key
			if a, b := own[key], others[key]; min(a, b) <= 0 || Unfinished(max(a, b)) {
				unusable[key] = true
			} else if values[key] = append(values[key], a/b); row.affects(key) || other.affects(key) {
				affected[key]++
			}
		}
	}
	all := map[string]Figure{}
	for key, v := range values {
		if unusable[key] {
			continue
		}
		f := NewRatio(v)
		f.Disturbed = affected[key]
		all[key] = f
	}
	return all
}

// worse returns the more severe of two outcomes.
func worse(a, b string) string {
	rank := []string{result.OK, result.Missed, result.Invalid, Failed, result.Violated}
	return rank[max(0, slices.Index(rank, a), slices.Index(rank, b))]
}

// verdict returns the outcome as a table shows it.
func (s *Summary) verdict() string {
	if s.Outcome == result.Invalid && s.Disturbed > 0 && len(s.Reasons) == 0 {
		return "disturbed"
	}
	return sweepWords[s.Outcome]
}

// classSuffix follows the label of a result.Class in the key of its median response time.
const classSuffix = " " + FigureP50
