package commands

import (
	"context"
	"os"
	"regexp"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/report"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// newBenchmarks returns the hidden command behind `make results` and `make report`. It is useful only for maintaining
// a directory of records.
func newBenchmarks(a *app) *cobra.Command {
	file := "BENCHMARKS.md"
	var pages []string
	var record report.Recorder
	var only string
	cmd := &cobra.Command{
		Use:    "benchmarks DIRECTORY",
		Short:  "Generate BENCHMARKS.md and its plots from a directory of records",
		Hidden: true,
		Args:   cli.OneArg("the directory that holds the records"),
		RunE: func(_ *cobra.Command, args []string) error {
			if record.Dir = args[0]; record.Work != "" {
				return a.recordPublished(record, only)
			}
			if info, err := os.Stat(record.Dir); err != nil || !info.IsDir() {
				return cli.Usagef("%s is not a directory", record.Dir)
			}
			a.Begin()
			return report.WritePublished(record.Dir, file, pages)
		},
	}
	needsRecord := setting.If("record", "", "it requires --record")
	noPages := setting.Unless("record", "", "--record generates no pages")
	cli.Add(cmd.Flags(), setting.Table{
		{Name: "output", Short: "o", Value: &file, Kind: setting.File, Ignored: noPages,
			Usage: "path of the document; the plots are written to DIRECTORY/plots"},
		{Name: "readme", Value: setting.Repeated(&pages, cli.ExpandHome, nil), Kind: setting.File,
			Ignored: noPages, Usage: "regenerate the marked blocks in this Markdown file; may be repeated"},
		{Name: "record", Value: &record.Work, Kind: setting.Dir,
			Usage: "measure the experiments of DIRECTORY/experiments.txt instead, and keep their single runs in this " +
				"directory"},
		{Name: "rounds", Value: &record.Rounds, Default: 5, Ignored: needsRecord, Usage: "number of rounds to record"},
		{Name: "only", Value: &only, Ignored: needsRecord,
			Usage: "record only the experiments whose names start with this pattern"},
		{Name: "flags", Value: &record.Flags, Ignored: needsRecord, Usage: "more flags for every recorded run"},
	})
	return cmd
}

// recordings checks the flags of 'benchmarks --record', and returns the experiments that they select.
func recordings(c report.Recorder, only string) ([]report.Recording, error) {
	if c.Rounds < 1 {
		return nil, cli.Usagef("--rounds %d: there must be at least 1", c.Rounds)
	}
	selected, err := regexp.Compile("^(" + only + ")")
	if err != nil {
		return nil, cli.Usagef("--only: %v", err)
	}
	set, err := report.ReadPublished(os.DirFS(c.Dir))
	if err != nil {
		return nil, err
	}
	parse := func(flags []string) (*bench.Config, setting.Flags, error) {
		fs, config, err := parseSettings(flags, false)
		return config, cli.Flags{FlagSet: fs}, err
	}
	all, err := c.Plan(set.Experiments, selected, experiment.PointBuilder{Table: runTable(&bench.Config{}), Parse: parse})
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	if len(all) == 0 {
		return nil, cli.Usagef("--only %s: no experiment in %s has such a name", only, c.Dir)
	}
	return all, nil
}

func (a *app) recordPublished(c report.Recorder, only string) error {
	all, err := recordings(c, only)
	if err != nil {
		return err
	}
	first, verdict := &runConfig{Config: all[0].Sweep.Points[0].Config}, ""
	_, err = a.supervise(first, &first.Config, true, func(ctx context.Context, p *progress) (err error) {
		verdict, err = c.Record(ctx, all, first.Config, p.log)
		return err
	})
	if err != nil {
		return err
	}
	return verdictCode(verdict, false)
}
