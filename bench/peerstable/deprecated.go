package peerstable

import "math"

// Bare reports whether name is the name of the bare replicated pipe, which is a baseline and not a peer engine.
//
// Deprecated: Compare the name with "pipe".
func Bare(name string) bool { return name == bare }

// Rate returns the throughput of a sample.
//
// Deprecated: Read [CurveSample.PerSecond].
func Rate(s CurveSample) float64 { return s.PerSecond }

// Ratio returns the throughput of our engine divided by the throughput of the named engine in one cell, as the median
// over all rounds. It returns 0 for our own engine, and if no round measured both.
//
// Deprecated: Use [Record.Best] or [Record.Rate].
func (r *Record) Ratio(engine string, at int) float64 {
	if v := r.byRound(r.ours(), engine, at, rate); !math.IsNaN(v) {
		return v
	}
	return 0
}

// Summary returns a Markdown table that compares our engine with the best peer in each cell. It returns "" if there is
// nothing to compare.
//
// Deprecated: Use [Record.Markdown], which includes this table.
func (r *Record) Summary() string {
	t := r.best()
	if len(t.Rows) == 0 {
		return ""
	}
	return "\n" + t.Markdown()
}
