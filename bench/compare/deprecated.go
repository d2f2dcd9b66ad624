package compare

import (
	"io"

	"github.com/paxbench/paxbench/bench/table"
)

// Judge compares two sets of runs.
//
// Deprecated: Use [Evaluate].
func Judge(s Sets, o Options) *Report { return Evaluate(s, o) }

// JSON writes the report as JSON.
//
// Deprecated: Use [table.JSON].
func (r *Report) JSON(w io.Writer) error {
	out := *r
	out.Reasons, out.Metrics = table.List(r.Reasons), table.List(r.Metrics)
	return table.JSON(w, &out)
}
