package env

import (
	"cmp"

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
	cores, err := proc.CPUInfo()
	if err != nil || len(cores) == 0 {
		return ""
	}
	return cmp.Or(cores[0].ModelName, cores[0].VendorID) // ARM CPUs report no model name
}
