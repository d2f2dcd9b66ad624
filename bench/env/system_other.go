//go:build !linux

package env

import (
	"os"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

func datasync(f *os.File) error { return f.Sync() }

func usable() func(core int) bool { return nil }

func cpuModel(procfs.FS) string { return "" }

func blockBytes(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
