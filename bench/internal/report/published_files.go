package report

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/internal/userfile"
)

// WritePublished generates the document file and its plots from the records in dir, and updates the generated
// blocks in pages. It removes the plots that the records no longer produce.
func WritePublished(dir, file string, pages []string) error {
	where, err := filepath.Rel(filepath.Dir(file), dir)
	if err != nil {
		return fmt.Errorf("benchmarks: %w", err)
	}
	set, err := ReadPublished(os.DirFS(dir))
	if err != nil {
		return err
	}
	made := set.Pages(filepath.ToSlash(where))
	files := map[string]string{file: made.Document}
	for name, text := range made.Plots {
		files[filepath.Join(dir, PlotsDir, name)] = text
	}
	for _, page := range pages {
		if page == "" {
			continue
		}
		present, err := userfile.ReadFile(page)
		if err != nil {
			return fmt.Errorf("benchmarks: %w", err)
		}
		if files[page], err = set.Fill(string(present)); err != nil {
			return fmt.Errorf("%s: %w", page, err)
		}
	}
	old, err := userfile.Files(filepath.Join(dir, PlotsDir), ".svg")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("benchmarks: %w", err)
	}
	for _, name := range old {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("benchmarks: %w", err)
		}
	}
	if err := os.MkdirAll(filepath.Join(dir, PlotsDir), 0o755); err != nil {
		return fmt.Errorf("benchmarks: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := userfile.Write(name, []byte(files[name])); err != nil {
			return err
		}
	}
	return nil
}
