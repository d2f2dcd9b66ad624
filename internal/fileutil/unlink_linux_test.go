//go:build !portable

package fileutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const large = 3*step + 1

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// largeFile creates a file that takes several steps to free.
func largeFile(t *testing.T) string {
	name := filepath.Join(t.TempDir(), "large")
	must(t, os.WriteFile(name, nil, 0o600))
	must(t, os.Truncate(name, large))
	return name
}

// sizeAfter removes name with RemoveInSteps and returns the size that stat reports afterwards.
func sizeAfter(t *testing.T, name string, stat func() (fs.FileInfo, error)) int64 {
	t.Helper()
	must(t, RemoveInSteps(name))
	if err := RemoveInSteps(name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("removed again: %v", err)
	}
	info, err := stat()
	must(t, err)
	return info.Size()
}

// TestFileInUseIsNotTruncated checks that RemoveInSteps does not truncate a file that is open elsewhere, has another hard
// link, or is the target of the removed symlink.
func TestFileInUseIsNotTruncated(t *testing.T) {
	name := largeFile(t)
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	if n := sizeAfter(t, name, f.Stat); n != large {
		t.Errorf("a reader is left with %d of %d bytes", n, large)
	}

	name = largeFile(t)
	must(t, os.Link(name, name+".kept"))
	if n := sizeAfter(t, name, func() (fs.FileInfo, error) { return os.Stat(name + ".kept") }); n != large {
		t.Errorf("a hard link is left with %d of %d bytes", n, large)
	}

	name = largeFile(t)
	must(t, os.Symlink(name, name+".link"))
	if n := sizeAfter(t, name+".link", func() (fs.FileInfo, error) { return os.Stat(name) }); n != large {
		t.Errorf("the target of a symbolic link is left with %d of %d bytes", n, large)
	}
}

// TestUnusedFileShrinks checks that an unused file really is freed in steps. It watches the size through an O_PATH
// descriptor, which does not count as an open file.
func TestUnusedFileShrinks(t *testing.T) {
	name := largeFile(t)
	f, err := os.OpenFile(name, unix.O_PATH, 0)
	must(t, err)
	defer f.Close()
	probe, err := os.OpenFile(largeFile(t), os.O_WRONLY, 0)
	must(t, err)
	defer probe.Close()
	if _, err := unix.FcntlInt(probe.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skipf("this file system has no leases: %v", err)
	}
	if n := sizeAfter(t, name, f.Stat); n > step {
		t.Errorf("%d bytes are freed at once", n)
	}
}
