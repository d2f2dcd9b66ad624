package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/base/setting"
	"github.com/paxbench/paxbench/internal/bench/sweepdir"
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

var (
	formats    = []string{"text", "json", "markdown", "html", "junit"} // of every command that reports
	runFormats = append(slices.Clip(formats), "go")                    // of a single configuration, which benchstat can compare
)

// formatSetting returns the setting --format of a command that reports without making a run.
func formatSetting(to *string, usage string) setting.Setting {
	s := cli.Format(to, usage)
	s.Choices = formats
	return s
}

// A judgedPage is the experiment.Record of a command that has no record of its own.
type judgedPage struct {
	page    *table.Page
	verdict string
}

func (j judgedPage) Page() *table.Page       { return j.page }
func (j judgedPage) Outcome() (string, bool) { return j.verdict, false }

// writePage writes the report of a run, a replay or an experiment in one of its formats.
func writePage(w io.Writer, r reportable, format string, noColor bool) error {
	var runs []report.Run
	var experiments []report.Experiment
	switch r := r.(type) {
	case *result.Result:
		runs = []report.Run{{Name: r.Name, Result: r}}
	case *compare.Replay:
		if runs = []report.Run{{Name: "replay", Result: r.Again}}; format == "html" {
			runs = append(runs, report.Run{Name: "recorded", Result: r.Recorded})
		}
	case experiment.Record:
		experiments = []report.Experiment{{Record: r}}
		if format == "junit" {
			experiments[0].Name = strings.TrimPrefix(r.Page().Name, "paxbench ")
		}
	}
	switch {
	case format == "junit":
		return report.ExperimentsJUnit(w, experiments, runs)
	case format == "html" && runs != nil:
		return report.HTML(w, runs)
	case format == "html":
		return report.ExperimentsHTML(w, experiments)
	case format == "go":
		return r.(interface{ GoBench(io.Writer) error }).GoBench(w)
	case format == "json":
		if sweep, ok := r.(*experiment.SweepRecord); ok {
			return sweepdir.Encode(w, sweep)
		}
		return table.JSON(w, r)
	case format == "markdown":
		return r.Page().Markdown(w)
	}
	return r.Page().Text(w, !noColor && cli.UseColor(w))
}
