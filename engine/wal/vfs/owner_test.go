package vfs

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestRootKeepsOwner checks that everything that root creates in a user's data directory belongs to that user.
// Otherwise the node could not start after "wal repair".
func TestRootKeepsOwner(t *testing.T) {
	const user = 61234
	top, fsys := t.TempDir(), OS()
	if err := os.Chown(top, user, user); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	dir := filepath.Join(top, "wal")
	if err := fsys.MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	opened := func(f io.Closer, err error) {
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	opened(fsys.Create(filepath.Join(dir, "segment")))
	opened(fsys.Lock(filepath.Join(dir, "lock")))
	for _, name := range []string{".", "segment", "lock"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s does not belong to the user: %v", name, err)
		}
	}
}
