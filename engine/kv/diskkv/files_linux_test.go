//go:build !portable

package diskkv

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"golang.org/x/sys/unix"
)

// checkFreedInSteps enlarges a file, and checks that free leaves only a part of it for the last step. Freeing it at once
// would stall the log. An O_PATH descriptor shows the size without counting as an open file.
func checkFreedInSteps(t *testing.T, name string, free func()) {
	const size = 32 << 20
	must(0, os.Truncate(name, size))
	watcher := must(os.OpenFile(name, unix.O_PATH, 0))
	defer watcher.Close()
	free()
	if must(watcher.Stat()).Size() < size {
		return
	}
	probe := must(os.Create(filepath.Join(t.TempDir(), "probe")))
	defer probe.Close()
	if _, err := unix.FcntlInt(probe.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skipf("this file system has no leases: %v", err)
	}
	t.Error("the file was freed at once")
}

// TestTableIsFreedInSteps removes a table that the store holds open, as it does with all tables.
func TestTableIsFreedInSteps(t *testing.T) {
	name := filepath.Join(t.TempDir(), "000007.sst")
	must(0, os.WriteFile(name, nil, 0o600))
	f := &files{FS: osFS{vfs.Default}}
	must(f.held.open(f.FS, name))
	checkFreedInSteps(t, name, func() { must(0, f.Remove(name)) })
}

// TestSortFileIsFreedInSteps closes a sorter, whose file has no name.
func TestSortFileIsFreedInSteps(t *testing.T) {
	var s sorter
	must(0, s.spill(t.TempDir()))
	checkFreedInSteps(t, fmt.Sprint("/proc/self/fd/", s.file.Fd()), s.close)
}
