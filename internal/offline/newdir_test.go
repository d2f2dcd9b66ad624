package offline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

var entries = []string{"snap", "wal"}

// fill creates a subdirectory for each name in entries, and puts an empty file named text into each.
func fill(s *NewDir, text string) (err error) {
	for _, name := range entries {
		dir := filepath.Join(s.Data(), name)
		err = errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, text), nil, 0o600))
	}
	return err
}

func list(t *testing.T, path ...string) string {
	t.Helper()
	names, err := vfs.OS().List(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(names, " ")
}

func newVolume(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestInterrupted abandons a NewDir after each of its steps, as kill -9 would. The directory must then be untouched,
// complete, or rejected by CheckFinished. A second attempt must leave no files from the first.
func TestInterrupted(t *testing.T) {
	t.Parallel()
	for stop := 0; ; stop++ {
		dir := newVolume(t)
		first := &NewDir{dir: dir}
		var err error
		if first.lock, err = os.Open(dir); err != nil {
			t.Fatal(err)
		}
		steps := append(first.beginSteps(), func() error { return fill(first, "first") })
		steps = append(steps, first.commitSteps(entries)...)
		if err := run(steps[:stop]); err != nil {
			t.Fatal(err)
		}
		first.unlock()
		left := list(t, dir)
		if CheckFinished(dir) == nil && left != "lost+found" {
			if left != "lost+found snap wal" || stop < len(steps)-1 || CheckEmpty(dir) == nil {
				t.Fatalf("after step %d of %d, a node would start on: %s", stop, len(steps), left)
			}
			return
		}
		second, err := BeginNewDir(dir)
		if err != nil {
			t.Fatalf("after step %d: %v", stop, err)
		}
		if err := errors.Join(fill(second, "second"), second.Commit(), CheckFinished(dir)); err != nil {
			t.Fatalf("after step %d: %v", stop, err)
		}
		second.Close()
		got := fmt.Sprint(list(t, dir), "; ", list(t, dir, "snap"), "; ", list(t, dir, "wal"))
		if got != "lost+found snap wal; second; second" {
			t.Errorf("after step %d: %s", stop, got)
		}
	}
}

// TestOtherFilesAreKept checks that a NewDir never deletes files that it did not write, and that BeginNewDir fails while
// another NewDir is using the directory. It also checks that a failed NewDir leaves nothing behind.
func TestOtherFilesAreKept(t *testing.T) {
	t.Parallel()
	dir := newVolume(t)
	s, err := BeginNewDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := BeginNewDir(dir); err == nil || !strings.Contains(err.Error(), "another restore") {
		t.Errorf("two attempts at once: %v", err)
	}
	if err := fill(s, "x"); err != nil {
		t.Fatal(err)
	}
	s.Close()
	if left := list(t, dir); left != "lost+found" {
		t.Errorf("a failed attempt left: %s", left)
	}

	if s, err = BeginNewDir(dir); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(fill(s, "x"), os.WriteFile(filepath.Join(dir, "wal"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	err = s.Commit()
	s.Close()
	if _, again := BeginNewDir(dir); err == nil || again == nil || !strings.Contains(list(t, dir), "wal") {
		t.Errorf("another program's file: %v, %v, left: %s", err, again, list(t, dir))
	}
}

// TestOwner checks that when root fills a user's directory, the new files belong to that user, so that the node can
// read them.
func TestOwner(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Chown(dir, 1234, 4321); err != nil {
		t.Skipf("only root can give files away: %v", err)
	}
	s, err := BeginNewDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := errors.Join(vfs.OS().MkdirAll(filepath.Join(s.Data(), "wal", "x")), s.Commit()); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, "wal", "x"))
	if err != nil {
		t.Fatal(err)
	}
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != 1234 || owner.Gid != 4321 {
		t.Errorf("the file belongs to %d:%d", owner.Uid, owner.Gid)
	}
}
