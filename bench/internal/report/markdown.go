package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/render"
)

// Markdown writes the runs as a CI step summary. If there are several, it writes a summary table followed by a
// collapsed report for each run.
func Markdown(w io.Writer, runs []Run) error {
	if len(runs) == 1 {
		return runs[0].Result.Page().Markdown(w)
	}
	var b strings.Builder
	all := compare(runs)
	fmt.Fprintf(&b, "## paxbench: %d results\n\n%s\n", len(runs), all.Markdown())
	var results []*result.Result
	for _, run := range runs {
		results = append(results, run.Result)
	}
	if why := runner.TimeoutConflict(results); why != "" {
		fmt.Fprintf(&b, "**timeout**: %s\n\n", why)
	}
	for _, run := range runs {
		fmt.Fprintf(&b, "<details><summary>%s</summary>\n\n", render.EscapeHTML(run.Name))
		if err := run.Result.Page().Markdown(&b); err != nil {
			return err
		}
		b.WriteString("</details>\n\n")
	}
	return write(w, b.String())
}
