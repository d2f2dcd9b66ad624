//go:build !linux

package machine

import (
	"os"

	"golang.org/x/sys/unix"
)

func datasync(f *os.File) error { return f.Sync() }

func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
