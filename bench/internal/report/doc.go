// Package report renders recorded results for browsers and other programs. It writes
// a self-contained HTML page with plots, .hgrm and .hlog files for the HdrHistogram tools, JUnit XML for CI, and
// BENCHMARKS.md with its SVG plots.
//
// The output is deterministic: the same records always produce the same bytes. As in package result, a run that
// violated safety shows no performance numbers, and an invalid run is marked with the reasons why its numbers must not
// be used.
package report

import (
	"fmt"
	"io"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Run is a result together with the name that identifies it in a report, usually its file name.
type Run struct {
	Name   string
	Result *result.Result
}

// write writes a finished report to w. It escapes any control characters that came from the records.
func write(w io.Writer, text string) error {
	if _, err := io.WriteString(w, render.EscapeLines(text)); err != nil {
		return fmt.Errorf("report: write: %w", err)
	}
	return nil
}
