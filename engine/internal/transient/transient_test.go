package transient

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
)

// TestOf checks the classification of each errno, and that every transient cause has a remedy. Treating a broken disk
// as transient would lose votes, and treating a full one as fatal would stop a healthy node.
func TestOf(t *testing.T) {
	for errno, want := range map[syscall.Errno]Cause{
		syscall.ENOSPC: Disk, syscall.EDQUOT: Quota, syscall.EMFILE: Files, syscall.ENFILE: Files,
		syscall.EINTR: Resources, syscall.EAGAIN: Resources, syscall.ENOMEM: Resources,
		syscall.EIO: None, syscall.EROFS: None, syscall.ENODEV: None, syscall.EBADF: None, syscall.ENOENT: None,
		syscall.EACCES: None, syscall.EFBIG: None,
	} {
		err := fmt.Errorf("begin: %w", &fs.PathError{Op: "open", Path: "/data", Err: errno})
		if got := Of(err); got != want || (got.Remedy() == "") != (want == None) {
			t.Errorf("%v: %v, %q; want %v", errno, got, got.Remedy(), want)
		}
	}
	if Of(nil) != None || Of(errors.New("no number")) != None {
		t.Error("a cause without an error of the system")
	}
}
