//go:build !portable

package headroom

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestSpaceOf checks the sizes on a file system whose transfer size differs from its block size.
func TestSpaceOf(t *testing.T) {
	free, size := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 20})
	if free != 20*4096 || size != 90*4096 {
		t.Errorf("%d of %d bytes are free", free, size)
	}
}
