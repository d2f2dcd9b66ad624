package diskkv

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// mappedBytes returns the resident size of the process's file mappings, or 0 if it is unknown.
func mappedBytes() int64 {
	var size, resident, shared int64
	text, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(text), &size, &resident, &shared)
	return shared * int64(os.Getpagesize())
}

// unmapPages removes the pages of a read-only file mapping from the process's resident memory.
func unmapPages(start uintptr, size int64) error {
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, start, uintptr(size), unix.MADV_DONTNEED); errno != 0 {
		return errno
	}
	return nil
}

// prefetchPages starts reading a part of a file mapping. It is only a hint, so errors are ignored.
func prefetchPages(start, size uintptr) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, start&^uintptr(os.Getpagesize()-1), size, unix.MADV_WILLNEED)
}
