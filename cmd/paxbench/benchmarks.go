package main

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
	"github.com/paxbench/paxbench/internal/bounded"
	"github.com/spf13/cobra"
)

// newBenchmarks returns the hidden command behind `make report`. It is useful only for maintaining a directory of
// records.
func newBenchmarks(a *app) *cobra.Command {
	file := "BENCHMARKS.md"
	var pages, more []string
	cmd := &cobra.Command{
		Use:    "benchmarks DIRECTORY",
		Short:  "Generate BENCHMARKS.md and its plots from a directory of records",
		Hidden: true,
		Args:   oneArg("the directory that holds the records"),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.writeBenchmarks(args[0], file, append(pages, more...))
		},
	}
	cmd.Flags().StringVarP(&file, "output", "o", file, "path of the document; the plots are written to DIRECTORY/plots")
	const usage = "regenerate the marked blocks in this Markdown file; may be repeated"
	cmd.Flags().StringArrayVar(&pages, "readme", nil, usage)
	cmd.Flags().StringArrayVar(&more, "family", nil, usage)
	return cmd
}

// writeBenchmarks generates the document, its detail pages and its plots, and updates the generated blocks in pages. It
// removes plots and detail pages that the records no longer produce.
func (a *app) writeBenchmarks(dir, file string, pages []string) error {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return usagef("%s is not a directory", dir)
	}
	a.begin()
	runs, err := report.ReadRuns(os.DirFS(dir))
	if err != nil {
		return err
	}
	peers, err := report.ReadPeers(os.DirFS(dir))
	if err != nil {
		return err
	}
	groups, err := report.ReadGroups(os.DirFS(dir))
	if err != nil {
		return err
	}
	where, err := filepath.Rel(filepath.Dir(file), dir)
	if err != nil {
		return fmt.Errorf("benchmarks: %w", err)
	}
	made := report.Benchmarks(runs, peers, groups, filepath.ToSlash(where))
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
		if files[page], err = report.Fill(string(present), runs, peers); err != nil {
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
