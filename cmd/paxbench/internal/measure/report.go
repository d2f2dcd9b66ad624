package measure

import (
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/bench/table"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/base/bounded"
	"github.com/paxbench/paxbench/internal/base/setting"
	"github.com/paxbench/paxbench/internal/bench/systems"
	"github.com/spf13/cobra"
)

// reportConfig holds the flags of the report command.
type reportConfig struct {
	format  string
	file    string
	series  string
	noColor bool
}

func newReport(a *app) *cobra.Command {
	c := &reportConfig{format: "text", series: result.Series[0]}
	cmd := &cobra.Command{
		Use: "report FILE...",
		Short: "Turn records into text, JSON, Markdown, Go benchmark lines, HTML with plots, HdrHistogram files or " +
			"JUnit",
		Long: `report renders the records that 'paxbench run --output FILE' writes. It also renders the records of compare, failover,
groups, metastability, scenario, search, sweep and systems as text, JSON, Markdown, HTML or JUnit. The other formats need
a single run, so among those commands they work only for failover and metastability.

  text, markdown, go   for a terminal, for a CI step summary, for benchstat
  json                 the records themselves, one after the other; report and compare can read the result
  html                 one offline page with latency curves, throughput and latency over time with the faults marked,
                       stages, costs and settings; several results are overlaid
  hgrm                 the percentiles of one result in milliseconds, for the HdrHistogram plotter
  hlog                 the histograms of one result, for HdrHistogram's log tools
  junit                the safety, validity and objectives of each result as test cases

A file may hold several records. It must be uncompressed and no larger than 64 MiB. To read a larger file,
set PAXBENCH_MAX_INPUT_MIB to a higher limit.`,
		Example: `  paxbench report run.json
  paxbench report --format go w8-*.json > w8.txt && benchstat -col window w8.txt w32.txt
  paxbench report --format html -o report.html before.json after.json
  paxbench report --format hgrm --series service -o run.hgrm run.json`,
		Args: cobra.MatchAll(cli.SomeArgs("a file that 'paxbench run --output FILE' has written"),
			func(_ *cobra.Command, args []string) error { return c.checkCount(len(args)) }),
		RunE: func(_ *cobra.Command, files []string) error { return a.runReport(c, files) },
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "format", Value: &c.format, Choices: append(slices.Clone(runFormats), "hgrm", "hlog"),
			Usage: "output format"},
		{Name: "output", Short: "o", Value: &c.file, Kind: setting.File,
			Usage: "write to this file instead of standard output"},
		{Name: "series", Value: &c.series, Choices: result.Series,
			Ignored: setting.Unless("format", "hgrm", "it applies to --format hgrm"),
			Usage:   "latency distribution to write with --format hgrm"},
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
	text, err := input.ReadFile(file)
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	objects, err := bounded.SplitJSON(text)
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
		some, err := readRecords(file, recordName(files, i))
		if err != nil {
			return err
		}
		records = append(records, some...)
	}
	if err := c.checkCount(len(records)); err != nil {
		return err
	}
	return a.writeTo(c.file, func(w io.Writer) error { return c.write(w, records) })
}

// write writes either runs or experiments. The formats for benchstat and HdrHistogram can describe only runs,
// so they use the run embedded in an experiment's record.
func (c *reportConfig) write(w io.Writer, records []*record) error {
	var runs []report.Run
	var experiments []report.Experiment
	for _, r := range records {
		switch repeat, _ := r.experiment.(*experiment.RepeatRecord); {
		case r.experiment != nil && slices.Contains(formats, c.format):
			experiments = append(experiments, report.Experiment{Name: r.name, Record: r.experiment})
		case repeat != nil && c.format == "go" && len(records) == 1:
			return repeat.GoBench(w)
		case repeat != nil && c.format == "go":
			for i, run := range repeat.Runs {
				runs = append(runs, report.Run{Name: fmt.Sprintf("%s (round %d)", r.name, i+1), Result: run})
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
		return report.ExperimentsJUnit(w, experiments, runs)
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
	var pages []interface{ Page() *table.Page }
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
		if err := writePage(w, page, c.format, c.noColor); err != nil {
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
