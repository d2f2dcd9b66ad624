package commands

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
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
	page    *render.Page
	verdict string
}

func (j judgedPage) Page() *render.Page      { return j.page }
func (j judgedPage) Outcome() (string, bool) { return j.verdict, false }

// withDetails applies --verbose to the report of a comparison. Formats other than text and Markdown are always complete.
func withDetails(r reportable, format string, verbose bool) reportable {
	short := format == "text" || format == "markdown"
	if c, ok := r.(*compare.Report); ok && short && verbose {
		return judgedPage{c.Details(), c.Verdict}
	}
	return r
}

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
		return report.JUnit(w, experiments, runs)
	case format == "html" && runs != nil:
		return report.HTML(w, runs)
	case format == "html":
		return report.ExperimentsHTML(w, experiments)
	case format == "go":
		return r.(interface{ GoBench(io.Writer) error }).GoBench(w)
	case format == "json":
		return writeRecord(w, r)
	case format == "markdown":
		return r.Page().Markdown(w)
	}
	p := r.Page()
	if columns := cli.Columns(w); columns > 0 {
		p.Width = max(min(cmp.Or(p.Width, columns), columns), report.WidthMin)
	}
	return p.Text(w, !noColor && cli.UseColor(w))
}

// writeRecord writes a record as JSON. If it would be too large to read again, it leaves out the runs that its report
// does not need.
func writeRecord(w io.Writer, record any) error {
	var b bytes.Buffer
	if err := render.WriteJSON(&b, record); err != nil {
		return err
	}
	if b.Len() > userfile.MaxBytes || userfile.CheckJSON(b.Bytes()) != nil {
		return render.WriteJSON(w, withoutRuns(record))
	}
	_, err := b.WriteTo(w)
	return err
}

func withoutRuns(record any) any {
	switch r := record.(type) {
	case *experiment.SweepRecord:
		return report.WithoutRuns(r)
	case *experiment.GroupsRecord:
		short := *r
		short.Runs = nil
		return &short
	case *compare.Report:
		short := *r
		short.RecordsA, short.RecordsB = nil, nil
		return &short
	}
	return record
}
