//go:build !linux

package env

import (
	"os"

	"github.com/prometheus/procfs"
)

func datasync(f *os.File) error { return f.Sync() }

func usable() func(core int) bool { return nil }

func cpuModel(procfs.FS) string { return "" }
