package testrelease

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// 'make tags' publishes the releases in the manual's table. If one were missing from Commits, no test would check that
// later builds are compatible with it.
func TestCommitsMatchTheTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	var table []string
	for _, row := range regexp.MustCompile(`(?m)^\| v[0-9.]+ \| ([0-9a-f]+) \|$`).FindAllSubmatch(page, -1) {
		table = append(table, string(row[1]))
	}
	if !slices.Equal(table, Commits) {
		t.Errorf("the table has %v, but Commits has %v", table, Commits)
	}
}
