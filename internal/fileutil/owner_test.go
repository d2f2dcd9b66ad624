package fileutil

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestRootCreatesForTheOwner checks that what root creates in a user's directory belongs to that user, and that neither
// an existing file nor the target of a link changes its owner.
func TestRootCreatesForTheOwner(t *testing.T) {
	const user, group = 61234, 61235
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
	if err := os.Chown(dir, user, group); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	in := func(name string) string { return filepath.Join(dir, name) }
	for _, err := range []error{
		os.WriteFile(outside, nil, 0o600), os.WriteFile(in("old"), nil, 0o600), os.Symlink(outside, in("link")),
		MkdirAllAsOwner(in("a/b"), 0o700), MkdirAllAsOwner(in("a/b"), 0o700),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a/b/new", "old", "link"} {
		f, err := OpenAsOwner(in(name), os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil || f.Name() != in(name) {
			t.Fatalf("%s: %v, %v", name, f, err)
		}
		f.Close()
	}
	if _, err := OpenAsOwner(in("old"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); !os.IsExist(err) {
		t.Errorf("O_EXCL on an existing file: %v", err)
	}
	for name, given := range map[string]bool{"a": true, "a/b": true, "a/b/new": true, "old": false, "link": false} {
		info, err := os.Stat(in(name))
		if err != nil {
			t.Fatal(err)
		}
		if s := info.Sys().(*syscall.Stat_t); (s.Uid == user && s.Gid == group) != given {
			t.Errorf("%s belongs to %d:%d", name, s.Uid, s.Gid)
		}
	}
}
