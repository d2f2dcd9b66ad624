package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOSLock checks that a second Lock fails and names the holder's process ID, and that Close releases the lock.
func TestOSLock(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	if err := os.WriteFile(name, []byte("4194304\n"), 0o644); err != nil {
		// An older build wrote the file without padding.
		t.Fatal(err)
	}
	l, err := OS().Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = OS().Lock(name)
	var held *LockedError
	if !errors.As(err, &held) || !errors.Is(err, ErrLocked) || held.PID != os.Getpid() {
		t.Errorf("second lock: %v", err)
	}
	if want := fmt.Sprintf("%s is locked by process %d", name, os.Getpid()); err.Error() != want {
		t.Errorf("message %q, want %q", err, want)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l, err = OS().Lock(name)
	if err != nil {
		t.Fatalf("after Close: %v", err)
	}
	l.Close()
}

// TestOSLockWhileForking checks that Close releases the lock even while a forked child still holds a copy of the
// descriptor. Otherwise reopening the log at that moment would fail with an error that it is in use.
func TestOSLockWhileForking(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	l, err := OS().Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	child, err := unix.Dup(int(l.(*osLock).f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(child)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := OS().Lock(name)
	if err != nil {
		t.Fatalf("after Close: %v", err)
	}
	again.Close()
}

// TestUnsupported checks that the error blames the file system if it lacks locks or directory fsync, instead of only
// saying "invalid argument".
func TestUnsupported(t *testing.T) {
	err := OS().SyncDir("/proc")
	var lacks *UnsupportedError
	if !errors.As(err, &lacks) || !errors.Is(err, syscall.EINVAL) ||
		!strings.Contains(err.Error(), "this file system has no fsync of directories") {
		t.Errorf("sync of /proc: %v", err)
	}
	for _, errno := range []syscall.Errno{syscall.ENOLCK, syscall.ENOSYS, syscall.EOPNOTSUPP, syscall.EINVAL} {
		err := wrapUnsupported("locks", &fs.PathError{Op: "flock", Path: "/data/lock", Err: errno})
		if !errors.As(err, &lacks) || !strings.Contains(err.Error(), "/data/lock") ||
			!strings.Contains(err.Error(), "no locks") {
			t.Errorf("%v: %v", errno, err)
		}
	}
	if err := wrapUnsupported("locks", syscall.EIO); err != syscall.EIO {
		t.Errorf("a broken disk: %v", err)
	}
}

// TestPrivateFiles checks that files and directories are accessible only to their owner, so that other users cannot
// read client data.
func TestPrivateFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	if err := OS().MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	f, err := OS().Create(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	l, err := OS().Lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, name := range []string{filepath.Dir(dir), dir, filepath.Join(dir, "f"), filepath.Join(dir, "lock")} {
		info, err := os.Stat(name)
		if err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}
