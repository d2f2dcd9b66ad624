package publish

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
	"github.com/paxbench/paxbench/internal/base/bounded"
)

// Write generates the document file, its detail pages and its plots from the records in dir, and updates the generated
// blocks in pages. It removes plots and detail pages that the records no longer produce.
func Write(dir, file string, pages []string) error {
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
