//go:build !portable

package env

import (
	"cmp"
	"os"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// usable returns a function that reports whether this process may run on a core, or nil if the affinity is unknown.
func usable() func(core int) bool {
	var set unix.CPUSet
	if unix.SchedGetaffinity(0, &set) != nil {
		return nil
	}
	return set.IsSet
}

// cpuModel returns the model name of the first core, or "" if it is unknown.
func cpuModel(proc procfs.FS) string {
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo")
	if name := cpuName(string(cpuinfo)); name != "" {
		return name
	}
	cores, err := proc.CPUInfo() // it knows the formats of the other architectures
	if err != nil || len(cores) == 0 {
		return ""
	}
	return cmp.Or(cores[0].ModelName, cores[0].VendorID)
}

// cpuName returns the name of the first core in the cpuinfo of x86 or ARM, or "". 64-bit ARM reports only numbers, which
// package procfs drops. Its parser for ARM also panics under an emulator that shows the host's file.
func cpuName(cpuinfo string) string {
	first := func(key string) string {
		for line := range strings.SplitSeq(cpuinfo, "\n") {
			if name, value, _ := strings.Cut(line, ": "); strings.TrimSpace(name) == key {
				return value
			}
		}
		return ""
	}
	if name := cmp.Or(first("model name"), first("Processor")); name != "" {
		return name
	}
	if implementer := first("CPU implementer"); implementer != "" {
		return "ARM implementer " + implementer + " part " + first("CPU part")
	}
	return ""
}
