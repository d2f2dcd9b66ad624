//go:build !portable

package diskkv

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/engine/internal/unlink"
)

// TestTableIsFreedInSteps checks that the store frees a table as package unlink does, although it holds its tables open.
// Freeing it at once would stall the log. An O_PATH descriptor shows what was left for the last step.
func TestTableIsFreedInSteps(t *testing.T) {
	lastStep := func(remove func(name string) error) int64 {
		name := filepath.Join(t.TempDir(), "000007.sst")
		must(0, os.WriteFile(name, nil, 0o600))
		must(0, os.Truncate(name, 32<<20))
		watcher := must(os.OpenFile(name, unix.O_PATH, 0))
		defer watcher.Close()
		must(0, remove(name))
		return must(watcher.Stat()).Size()
	}
	got := lastStep(func(name string) error {
		f := &files{FS: osFS{vfs.Default}}
		must(f.held.open(f.FS, name))
		return f.Remove(name)
	})
	if want := lastStep(unlink.InSteps); got != want {
		t.Errorf("%d bytes were freed at once, want %d", got, want)
	}
}
