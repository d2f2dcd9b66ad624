package fileutil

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
	for errno, want := range map[syscall.Errno]Shortage{
		syscall.ENOSPC: DiskFull, syscall.EDQUOT: QuotaExceeded, syscall.EMFILE: FilesExhausted, syscall.ENFILE: FilesExhausted,
		syscall.EINTR: ResourcesExhausted, syscall.EAGAIN: ResourcesExhausted, syscall.ENOMEM: ResourcesExhausted,
		syscall.EIO: NoShortage, syscall.EROFS: NoShortage, syscall.ENODEV: NoShortage, syscall.EBADF: NoShortage, syscall.ENOENT: NoShortage,
		syscall.EACCES: NoShortage, syscall.EFBIG: NoShortage,
	} {
		err := fmt.Errorf("begin: %w", &fs.PathError{Op: "open", Path: "/data", Err: errno})
		if got := ShortageOf(err); got != want || (got.Remedy() == "") != (want == NoShortage) {
			t.Errorf("%v: %v, %q; want %v", errno, got, got.Remedy(), want)
		}
	}
	if ShortageOf(nil) != NoShortage || ShortageOf(errors.New("no number")) != NoShortage {
		t.Error("a cause without an error of the system")
	}
}
