package measure

import (
	"fmt"
	"io"

	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
)

// A record is the content of a result file: either a single run or an experiment. For an experiment that consists of
// one run, run is set too.
type record struct {
	name       string
	run        *result.Result
	experiment experiment.Record // nil for the record of a plain run
}

// readAny reads a file that holds exactly one record, of a run or of any experiment.
func readAny(file string) (*record, error) {
	records, err := readRecords(file, "")
	if err != nil {
		return nil, err
	}
	if len(records) > 1 {
		return nil, fmt.Errorf("%s: the file holds %d records; give each a file of its own", file, len(records))
	}
	return records[0], nil
}

// writePage writes a report to w. format must be an element of pageFormats. It may also be html if r is the record of
// an experiment, and junit if it is a comparison.
func writePage(w io.Writer, r interface{ Page() *table.Page }, format string, noColor bool) error {
	switch format {
	case "html":
		return report.ExperimentsHTML(w, []report.Experiment{{Record: r.(experiment.Record)}})
	case "junit":
		return report.ComparisonsJUnit(w, []report.Comparison{{Name: "compare", Report: r.(*compare.Report)}}, nil)
	case "json":
		return table.JSON(w, r)
	case "markdown":
		return r.Page().Markdown(w)
	}
	return r.Page().Text(w, !noColor && cli.UseColor(w))
}
