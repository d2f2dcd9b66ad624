package commands

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/experiment/systems"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/userfile"
	"github.com/spf13/cobra"
)

// reportConfig holds the flags of the report command.
type reportConfig struct {
	format  string
	file    string
	series  string
	noColor bool
	verbose bool
}

func newReport(a *app) *cobra.Command {
	c := &reportConfig{format: "text", series: result.Series[0]}
	cmd := &cobra.Command{
		Use: "report FILE|DIR...",
		Short: "Turn records into text, JSON, Markdown, CSV, Go benchmark lines, HTML with plots, HdrHistogram files or " +
			"JUnit",
		Long: `report renders the records that 'paxbench run --output FILE' writes. It also renders the records of compare, failover,
groups, metastability, scenario, search, sweep and systems as text, JSON, Markdown, HTML or JUnit. hgrm and hlog need
a single run, so among those commands they work only for failover and metastability.

A directory stands for the latest sweep in it, or else for its runs, arranged by the settings in which they differ.
With --output, the Markdown of a sweep has plots, which go into the directory NAME-plots beside that file.

  text, markdown, go   for a terminal, for a CI step summary, for benchstat
  json                 the records themselves, one after the other; report and compare can read the result
  html                 one offline page with latency curves, throughput and latency over time with the faults marked,
                       stages, costs and settings; several results are overlaid
  csv                  a line for each run, with its varied settings and every named figure
  hgrm                 the percentiles of one result in milliseconds, for the HdrHistogram plotter
  hlog                 the histograms of one result, for HdrHistogram's log tools
  junit                the safety, validity and objectives of each result as test cases

A file may hold several records. It must be uncompressed and no larger than 64 MiB. To read a larger file,
set PAXBENCH_MAX_INPUT_MIB to a higher limit.`,
		Example: `  paxbench report run.json
  paxbench report --format csv -o runs.csv results
  paxbench report --format go w8-*.json > w8.txt && benchstat -col window w8.txt w32.txt
  paxbench report --format html -o report.html before.json after.json
  paxbench report --format hgrm --series service -o run.hgrm run.json`,
		Args: cobra.MatchAll(cli.SomeArgs("a file that 'paxbench run --output FILE' has written"),
			func(_ *cobra.Command, args []string) error { return c.checkCount(len(report.SweepDirRecords(args))) }),
		RunE: func(_ *cobra.Command, files []string) error { return a.runReport(c, report.SweepDirRecords(files)) },
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "format", Value: &c.format, Choices: append(slices.Clone(runFormats), "csv", "hgrm", "hlog"),
			Usage: "output format"},
		{Name: "output", Short: "o", Value: &c.file, Kind: setting.File,
			Usage: "write to this file instead of standard output"},
		{Name: "series", Value: &c.series, Choices: result.Series,
			Ignored: setting.Unless("format", "hgrm", "it applies to --format hgrm"),
			Usage:   "latency distribution to write with --format hgrm"},
		{Name: "verbose", Short: "v", Value: &c.verbose, Usage: "show all tables of a comparison in text and Markdown"},
		{Name: "no-color", Value: &c.noColor, Usage: "disable colored output"},
	})
	return cmd
}

// checkCount returns a usage error if the chosen format cannot hold n results.
func (c *reportConfig) checkCount(n int) error {
	if n > 1 && (c.format == "hgrm" || c.format == "hlog") {
		return cli.Usagef("--format %s is for one result; there are %d. Report them one at a time", c.format, n)
	}
	return nil
}

// readRecords reads all records in a file, which may hold several, as 'report --format json' writes them. The records
// are named after name, and numbered if there is more than one.
func readRecords(file, name string) ([]*record, error) {
	text, err := userfile.ReadTextFile(file)
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	objects, err := userfile.SplitJSON(text)
	if err != nil {
		if len(objects) > 0 {
			file = fmt.Sprintf("%s: record %d", file, len(objects)+1)
		}
		return nil, fmt.Errorf("%s: not a recorded run or experiment: %w; 'paxbench run --output FILE' records one",
			file, err)
	}
	records := make([]*record, len(objects))
	for i, one := range objects {
		r, where := &record{name: name}, file
		if len(objects) > 1 {
			r.name, where = fmt.Sprintf("%s (%d)", name, i+1), fmt.Sprintf("%s: record %d", file, i+1)
		}
		if r.experiment, err = decodeExperiment(one); r.experiment != nil {
			r.run = experiment.RunOf(r.experiment)
		} else if err == nil {
			r.run, err = result.Decode(bytes.NewReader(one))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", where, err)
		}
		records[i] = r
	}
	return records, nil
}

// decodeExperiment is like experiment.Decode, but also knows the records of the systems command.
func decodeExperiment(text []byte) (experiment.Record, error) {
	switch r, err := systems.Decode(text); {
	case err != nil:
		return nil, err
	case r != nil:
		return r, nil
	}
	return experiment.Decode(text)
}

func (a *app) runReport(c *reportConfig, files []string) error {
	if err := checkRendered(c.file, c.format, files); err != nil {
		return err
	}
	a.Begin()
	var records []*record
	for i, file := range files {
		some, err := a.readReported(file, recordName(files, i))
		if err != nil {
			return err
		}
		records = append(records, some...)
	}
	if err := c.checkCount(len(records)); err != nil {
		return err
	}
	expands := func(r *record) bool {
		_, ok := withDetails(r.experiment, c.format, true).(judgedPage)
		return ok
	}
	if c.verbose && !slices.ContainsFunc(records, expands) {
		a.Ignore("verbose", "only the text and Markdown of a comparison leave anything out")
	}
	if sweep, ok := records[0].experiment.(*experiment.SweepRecord); ok && c.format == "markdown" {
		if len(records) == 1 && c.file != "" && !strings.HasPrefix(c.file, "/dev/") {
			return a.writeTo(c.file, func(w io.Writer) error { return writeWithPlots(w, sweep, c.file) })
		}
		if slices.ContainsFunc(sweep.Rows, func(row experiment.SweepRow) bool { return row.Run != nil }) {
			a.Warnf("for the plots as SVG files, report one sweep with --output FILE")
		}
	}
	return a.writeTo(c.file, func(w io.Writer) error { return c.write(w, records) })
}

// readReported is like readRecords, but also accepts a directory, and finds the runs of a sweep.
func (a *app) readReported(path, name string) ([]*record, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		sweep, err := report.ReadSweepDir(path, a.Warnf)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		return []*record{{name: name, experiment: sweep}}, nil
	}
	records, err := readRecords(path, name)
	for _, r := range records {
		if sweep, ok := r.experiment.(*experiment.SweepRecord); ok {
			report.FillRows(sweep, sweep.Dir)
			report.FillRows(sweep, filepath.Join(filepath.Dir(path), sweep.Dir)) // both may have been moved together
			report.FillRows(sweep, filepath.Dir(path))
		}
	}
	return records, err
}

// writeWithPlots writes a sweep as the Markdown for file, and its plots into a directory beside that.
func writeWithPlots(w io.Writer, sweep *experiment.SweepRecord, file string) error {
	dir := strings.TrimSuffix(file, filepath.Ext(file)) + "-plots"
	plots, err := report.SweepMarkdown(w, sweep, filepath.Base(dir))
	if err != nil {
		return err
	}
	return writePlots(dir, plots)
}

// writeCSV writes the runs of all records as one table.
func writeCSV(w io.Writer, records []*record) error {
	var all []experiment.SweepRow
	for _, r := range records {
		rows := experiment.RowsOf(r.experiment)
		if r.experiment == nil {
			rows = experiment.SweepOf([]*result.Result{r.run}).Rows
		}
		if len(rows) == 0 {
			return cli.Usagef("%s: the record holds no runs, so --format csv does not apply; use %s", r.name,
				strings.Join(formats, ", "))
		}
		for _, row := range rows {
			if len(records) > 1 {
				row.Settings = append([]experiment.Setting{{Name: "record", Value: r.name}}, row.Settings...)
			}
			all = append(all, row)
		}
	}
	return report.CSV(w, all)
}

// write writes either runs or experiments. The formats for benchstat and HdrHistogram can describe only runs,
// so they use the run embedded in an experiment's record.
func (c *reportConfig) write(w io.Writer, records []*record) error {
	if c.format == "csv" {
		return writeCSV(w, records)
	}
	var runs []report.Run
	var experiments []report.Experiment
	for _, r := range records {
		rows := slices.DeleteFunc(slices.Clone(experiment.RowsOf(r.experiment)),
			func(row experiment.SweepRow) bool { return row.Run == nil })
		_, sides := r.experiment.(*compare.Report) // benchstat could not tell two builds apart
		switch repeat, _ := r.experiment.(*experiment.RepeatRecord); {
		case r.experiment != nil && slices.Contains(formats, c.format):
			experiments = append(experiments, report.Experiment{Name: r.name, Record: r.experiment})
		case repeat != nil && c.format == "go" && len(records) == 1:
			return repeat.GoBench(w)
		case len(rows) > 0 && !sides && c.format == "go":
			for _, row := range rows {
				runs = append(runs, report.Run{Name: r.name, Result: row.Run})
			}
		case r.run == nil:
			return cli.Usagef("%s: the record holds no single run, so --format %s does not apply; use %s", r.name,
				c.format, strings.Join(formats, ", "))
		default:
			runs = append(runs, report.Run{Name: r.name, Result: r.run})
		}
	}
	switch {
	case c.format == "junit":
		return report.JUnit(w, experiments, runs)
	case experiments != nil && runs != nil:
		return cli.Usagef("report: the input mixes records of single runs with records of other commands; report the " +
			"two kinds separately")
	case c.format == "html" && experiments != nil:
		return report.ExperimentsHTML(w, experiments)
	case c.format == "html":
		return report.HTML(w, runs)
	case c.format == "markdown" && experiments == nil:
		return report.Markdown(w, runs)
	case c.format == "hgrm":
		return report.Hgrm(w, runs[0].Result, c.series)
	case c.format == "hlog":
		return report.Hlog(w, runs[0].Result)
	}
	var pages []interface{ Page() *render.Page }
	for _, e := range experiments {
		pages = append(pages, e.Record)
	}
	for _, run := range runs {
		pages = append(pages, run.Result)
	}
	for i, page := range pages {
		if i > 0 && (c.format == "text" || c.format == "markdown") {
			fmt.Fprintln(w)
		}
		if err := writePage(w, withDetails(page, c.format, c.verbose), c.format, c.noColor); err != nil {
			return err
		}
	}
	return nil
}

// sweepSuffix matches the hash that sweep appends to a file name to make it unique.
var sweepSuffix = regexp.MustCompile(`_[0-9a-f]{8}$`)

// recordName returns the name under which files[i] appears in the report. That is the base name without the extension
// and sweep's hash. The hash, or the entire path, is kept if it is needed to tell two files apart.
func recordName(files []string, i int) string {
	short := func(file string) string { return strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)) }
	plain := func(file string) string { return sweepSuffix.ReplaceAllString(short(file), "") }
	name := short(files[i])
	if alone := !slices.ContainsFunc(slices.Delete(slices.Clone(files), i, i+1),
		func(f string) bool { return plain(f) == plain(files[i]) }); alone {
		return plain(files[i])
	}
	for k, other := range files {
		if k != i && short(other) == name {
			return strings.TrimSuffix(filepath.ToSlash(files[i]), filepath.Ext(files[i]))
		}
	}
	return name
}
