//go:build !linux || portable

package env

import "github.com/prometheus/procfs"

func usable() func(core int) bool { return nil }

func cpuModel(procfs.FS) string { return "" }
