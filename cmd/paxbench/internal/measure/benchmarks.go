package measure

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/bench/report"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/bounded"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// newBenchmarks returns the hidden command behind `make results` and `make report`. It is useful only for maintaining
// a directory of records.
func newBenchmarks(a *app) *cobra.Command {
	file := "BENCHMARKS.md"
	var pages []string
	record := &recordConfig{}
	cmd := &cobra.Command{
		Use:    "benchmarks DIRECTORY",
		Short:  "Generate BENCHMARKS.md and its plots from a directory of records",
		Hidden: true,
		Args:   cli.OneArg("the directory that holds the records"),
		RunE: func(_ *cobra.Command, args []string) error {
			if record.work != "" && record.rounds < 1 {
				return cli.Usagef("--rounds %d: there must be at least 1", record.rounds)
			}
			if record.work != "" {
				return a.recordPublished(args[0], record)
			}
			return a.writeBenchmarks(args[0], file, pages)
		},
	}
	needsRecord := setting.If("record", "", "it requires --record")
	noPages := setting.Unless("record", "", "--record generates no pages")
	cli.Add(cmd.Flags(), setting.Table{
		{Name: "output", Short: "o", Value: &file, Kind: setting.File, Ignored: noPages,
			Usage: "path of the document; the plots are written to DIRECTORY/plots"},
		{Name: "readme", Alias: "family", Value: setting.Repeated(&pages, cli.ExpandHome, nil), Kind: setting.File,
			Ignored: noPages, Usage: "regenerate the marked blocks in this Markdown file; may be repeated"},
		{Name: "record", Value: &record.work, Kind: setting.Dir,
			Usage: "measure the experiments of DIRECTORY/experiments.txt instead, and keep their single runs in this " +
				"directory"},
		{Name: "rounds", Value: &record.rounds, Default: 5, Ignored: needsRecord, Usage: "number of rounds to record"},
		{Name: "only", Value: &record.only, Ignored: needsRecord,
			Usage: "record only the experiments whose names start with this pattern"},
		{Name: "flags", Value: &record.flags, Ignored: needsRecord, Usage: "more flags for every recorded run"},
	})
	return cmd
}

// writeBenchmarks generates the document, its detail pages and its plots, and updates the generated blocks in pages. It
// removes plots and detail pages that the records no longer produce.
func (a *app) writeBenchmarks(dir, file string, pages []string) error {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return cli.Usagef("%s is not a directory", dir)
	}
	a.Begin()
	where, err := filepath.Rel(filepath.Dir(file), dir)
	if err != nil {
		return fmt.Errorf("benchmarks: %w", err)
	}
	made, fill, err := generate(os.DirFS(dir), filepath.ToSlash(where))
	if err != nil {
		return err
	}
	files := map[string]string{file: made.Document}
	for name, text := range made.Details {
		files[filepath.Join(dir, name)] = text
	}
	for name, text := range made.Plots {
		files[filepath.Join(dir, report.PlotsDir, name)] = text
	}
	for _, page := range pages {
		if page == "" {
			continue
		}
		present, err := bounded.ReadFile(page)
		if err != nil {
			return fmt.Errorf("benchmarks: %w", err)
		}
		if files[page], err = fill(string(present)); err != nil {
			return fmt.Errorf("%s: %w", page, err)
		}
	}
	old, err := bounded.Files(filepath.Join(dir, report.PlotsDir), ".svg")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("benchmarks: %w", err)
	}
	for _, name := range report.DetailPages {
		old = append(old, filepath.Join(dir, name))
	}
	for _, name := range old {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("benchmarks: %w", err)
		}
	}
	if err := os.MkdirAll(filepath.Join(dir, report.PlotsDir), 0o755); err != nil {
		return fmt.Errorf("benchmarks: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := output.Write(name, []byte(files[name])); err != nil {
			return err
		}
	}
	return nil
}

// generate returns the pages for the records in dir, and a function that updates the generated blocks of a document.
func generate(dir fs.FS, where string) (made report.Pages, fill func(string) (string, error), err error) {
	set, err := report.ReadPublished(dir)
	if err != nil {
		return made, nil, err
	}
	if set != nil {
		return set.Pages(where), set.Fill, nil
	}
	runs, err := report.ReadRuns(dir)
	if err != nil {
		return made, nil, err
	}
	peers, err := report.ReadPeers(dir)
	if err != nil {
		return made, nil, err
	}
	groups, err := report.ReadGroups(dir)
	if err != nil {
		return made, nil, err
	}
	fill = func(document string) (string, error) { return report.Fill(document, runs, peers) }
	return report.Benchmarks(runs, peers, groups, where), fill, nil
}
