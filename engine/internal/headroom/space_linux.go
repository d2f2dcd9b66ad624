//go:build !portable

package headroom

import "golang.org/x/sys/unix"

// DiskSpace returns the free and total bytes of the file system that holds dir, excluding space reserved for root.
func DiskSpace(dir string) (free, size int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(dir, &s)
	free, size = spaceOf(&s)
	return free, size, err
}

// spaceOf converts block counts to bytes. The counts are in units of Frsize. Bsize is only the preferred size of a
// transfer, and is much larger on some network file systems.
func spaceOf(s *unix.Statfs_t) (free, size int64) {
	return int64(s.Bavail) * int64(s.Frsize), int64(s.Blocks-s.Bfree+s.Bavail) * int64(s.Frsize)
}
