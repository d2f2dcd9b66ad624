package paxbench_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Comments, tests and violation reports refer to faults and properties by label. Every such label must be explained in
// docs/reference/faults.md or docs/reference/guarantees.md.
func TestFaultsAreExplained(t *testing.T) {
	pages := files(t, ".md")
	page := pages["docs/reference/faults.md"] + pages["docs/reference/guarantees.md"]
	explained := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([FSL]\d+) \| \S`).FindAllStringSubmatch(page, -1) {
		if explained[m[1]] {
			t.Errorf("docs/reference explains %s twice", m[1])
		}
		explained[m[1]] = true
	}
	number := regexp.MustCompile(`\b[FSL][1-9]\d?\b`)
	used := map[string]bool{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && (d.Name() == ".git" || d.Name() == "results" || d.Name() == "peers") {
			return firstOf(err, filepath.SkipDir)
		}
		ext := filepath.Ext(path)
		if d.IsDir() || ext != ".go" && ext != ".md" && !strings.Contains(path, "testdata") || ext == ".zst" {
			return nil
		}
		content, err := os.ReadFile(path)
		for _, n := range number.FindAllString(string(content), -1) {
			if !used[n] && !explained[n] {
				t.Errorf("%s: docs/reference does not explain %s", path, n)
			}
			used[n] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func firstOf(err, or error) error {
	if err != nil {
		return err
	}
	return or
}
