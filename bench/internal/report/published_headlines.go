package report

import "fmt"

// These name the table and the row that have the default settings of the run command, apart from a shorter
// warm-up and duration.
const (
	defaultTable = "store"
	defaultRow   = "full load"
	defaultTitle = "How many writes per second can it handle?"
)

// headlinesBlock returns the README's sentence on the rate and the latency that its first command prints. The record
// exampleRun does not serve, because it has a lighter load.
func (p *Published) headlinesBlock() string {
	e, rows := p.rowsOf(defaultTable)
	if e == nil {
		return notRecorded
	}
	median := func(c column) string { return p.medianOfRow(defaultTable, defaultRow, c.key) }
	return fmt.Sprintf("The first command prints a `RATE` of about **%s operations/s**, and a `LATENCY` of **p50 %s, "+
		"p99 %s** (medians of [%d shorter runs](BENCHMARKS.md#%s) on %d cores).\n",
		median(opsColumn), median(p50Column), median(p99Column), rows[0].Rounds, anchorOf(defaultTitle), e.Record.Env.Cores)
}
