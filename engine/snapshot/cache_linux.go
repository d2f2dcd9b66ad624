//go:build !portable

package snapshot

import "golang.org/x/sys/unix"

// uncache drops the synced pages from the given offset on from the page cache. It is only advice.
func (f osFile) uncache(from int64) { _ = unix.Fadvise(int(f.Fd()), from, 0, unix.FADV_DONTNEED) }

// readAhead doubles the size of the kernel's requests, for a file that is read from start to end. It is only advice.
func (f osFile) readAhead() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_SEQUENTIAL) }
