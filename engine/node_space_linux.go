package engine

import "golang.org/x/sys/unix"

// diskSpace returns the free and total bytes of the file system that holds dir, excluding space reserved for root.
func diskSpace(dir string) (free, size int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(dir, &s)
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks-s.Bfree+s.Bavail) * int64(s.Bsize), err
}
