package runner

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Locking a page twice would cost the measured system CPU time, and leaving one out would let the machine evict it.
func TestPinsFollowGrowth(t *testing.T) {
	path, page := filepath.Join(t.TempDir(), "db"), os.Getpagesize()
	p := pins{files: map[string]os.FileInfo{}}
	defer p.release()
	for _, size := range []int{0, page + 1, page + 2, 3 * page} {
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := p.extend(path); err != nil {
			t.Fatal(err)
		}
	}
	var pages []int
	for _, m := range p.mappings {
		pages = append(pages, len(m)/page)
	}
	if !slices.Equal(pages, []int{1, 2}) {
		t.Errorf("the mappings have %v pages, want 1 and 2", pages)
	}
}
