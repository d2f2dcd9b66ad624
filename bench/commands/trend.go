package commands

import (
	"io"
	"os"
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
	"github.com/spf13/cobra"
)

// These formats are named after the tools of github-action-benchmark that read them.
const (
	biggerIsBetter  = "bigger-is-better"
	smallerIsBetter = "smaller-is-better"
)

// trendConfig holds the flags of the trend command.
type trendConfig struct {
	format, file, order string
	threshold           float64
	figures             []string
	force, noColor      bool
}

func newTrend(a *app) *cobra.Command {
	c := &trendConfig{format: "text", order: "time", threshold: compare.DefaultOptions().Threshold}
	cmd := &cobra.Command{
		Use:   "trend FILE|DIR...",
		Short: "Follow the timings over the records of many commits, and find where they moved",
		Long: `trend reads the records of runs, and shows throughput, p50, p99, CPU time and any outage for each commit. A
directory stands for the *.json files directly inside it. A record names the commit of your own --node-binary or
adapter, or else paxbench's commit; if it names none, or comes from 'paxbench load', its file name is used. Runs with
different settings form separate series.

With 6 or more commits, trend estimates the noise from the differences between neighboring commits. It reports a move
where two or more commits in a row differ from those before by more than the noise and --threshold. The records were
made at different times, so a change in the machine looks like a move: confirm it with 'paxbench compare'.

The formats bigger-is-better (throughput) and smaller-is-better (the other timings) hold the last commit's figures.
github-action-benchmark reads them with the tools customBiggerIsBetter and customSmallerIsBetter.

A move changes neither the exit code nor the result in JUnit.`,
		Example: `  paxbench trend history
  paxbench trend history --format html -o trend.html
  paxbench trend history --format smaller-is-better -o latency.json`,
		Args: cli.SomeArgs("files that 'paxbench run --output FILE' has written, or a directory of them"),
		RunE: func(_ *cobra.Command, paths []string) error { return a.runTrend(c, paths) },
	}
	fs := cmd.Flags()
	cli.Add(fs, setting.Table{
		{Name: "format", Value: &c.format,
			Choices: append(slices.Clone(formats), biggerIsBetter, smallerIsBetter),
			Usage:   "output format"},
		{Name: "output", Short: "o", Value: &c.file, Kind: setting.File,
			Usage: "write to this file instead of standard output"},
		{Name: "order", Value: &c.order, Choices: []string{"time", "files"},
			Usage: "order of the commits: by the time of their first run, or as the files are given"},
		{Name: "threshold", Value: setting.Parsed(&c.threshold, parseShare), Default: "3%", Kind: "share",
			Ignored: setting.When(func(setting.Flags) bool { return strings.HasSuffix(c.format, "-is-better") },
				"github-action-benchmark applies its own threshold"), Usage: "smallest change that counts as a move"},
		{Name: "figures", Value: setting.Parsed(&c.figures, parseMetrics), Kind: "names", List: true,
			Suggest: metricNames(), Usage: "further figures to follow, as in p99.9,failed; any metric of --slo"},
		{Name: "force", Value: &c.force, Usage: "put runs from different types of machine into one series"},
		{Name: "no-color", Value: &c.noColor, Usage: "disable colored output"},
	})
	return cmd
}

func (a *app) runTrend(c *trendConfig, paths []string) error {
	files, err := recordFiles(report.SweepDirRecords(paths))
	if err != nil {
		return err
	}
	if err := checkRendered(c.file, "", files); err != nil {
		return err
	}
	a.Begin()
	var runs []compare.TrendRun
	for i, file := range files {
		name := recordName(files, i)
		records, err := readRecords(file, name)
		if err != nil {
			return err
		}
		for _, r := range records {
			some := []*result.Result{r.run}
			if repeat, ok := r.experiment.(*experiment.RepeatRecord); ok {
				some = repeat.Runs
			} else if r.run == nil {
				a.Warnf("%s is ignored, because it is not the record of a run", file)
				continue
			}
			for _, run := range some {
				run.Intervals = nil // thousands of records must fit in memory
				if c.figures == nil && run.Unanswered("response") == 0 {
					run.Histograms, run.Nodes = nil, nil
				}
				runs = append(runs, compare.TrendRun{Name: name, Result: run})
			}
		}
	}
	if runs == nil {
		return cli.Usagef("trend found no record of a run; 'paxbench run --output FILE' records one")
	}
	if c.order == "time" {
		slices.SortStableFunc(runs, func(a, b compare.TrendRun) int { return a.Started.Compare(b.Started) })
	}
	t := compare.TrendOf(c.figures, runs, c.threshold, c.force)
	return a.writeTo(c.file, func(w io.Writer) error { return c.write(w, t) })
}

// recordFiles replaces each directory in paths with the *.json files directly inside it.
func recordFiles(paths []string) (files []string, err error) {
	for _, path := range paths {
		inside := []string{path}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			if inside, err = userfile.Files(path, ".json"); err != nil {
				return nil, cli.Usagef("%v", err)
			}
		}
		files = append(files, inside...)
	}
	return files, nil
}

func (c *trendConfig) write(w io.Writer, t *compare.Trend) error {
	switch c.format {
	case "html":
		return report.TrendHTML(w, t)
	case "junit": // a move never fails a build
		return writePage(w, judgedPage{t.Page(), result.OK}, c.format, false)
	case biggerIsBetter, smallerIsBetter:
		entries, err := t.ActionEntries(c.format == biggerIsBetter)
		if err != nil {
			return err
		}
		return render.WriteJSON(w, entries)
	}
	return writePage(w, t, c.format, c.noColor)
}
