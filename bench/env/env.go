// Package env is plumbing for the benchmark: it describes the machine on which a result was measured. It collects a
// fingerprint of the machine and measures its disk, loopback network and memory. It also implements the "pipe", a
// baseline that replicates data without a consensus protocol.
package env

import (
	"cmp"
	"os"
	"regexp"
	"runtime"
	"strconv"

	"github.com/paxbench/paxbench/internal/machine"
	"golang.org/x/sys/unix"
)

// Info is the machine's fingerprint. Fields that cannot be determined are left empty.
type Info struct {
	Host        string `json:"host"`
	OS          string `json:"os"`
	Kernel      string `json:"kernel"`
	Arch        string `json:"arch"`
	CPU         string `json:"cpu"`
	Cores       int    `json:"cores"` // the number of cores this process may use
	GOMAXPROCS  int    `json:"gomaxprocs"`
	Governor    string `json:"governor,omitempty"`
	MemoryBytes int64  `json:"memory_bytes"`
	Go          string `json:"go"`
	Version     string `json:"version,omitempty"` // the module version, if the program was built from a release
	Commit      string `json:"commit,omitempty"`
	Modified    bool   `json:"modified"`        // the source had uncommitted changes
	Build       string `json:"build,omitempty"` // identifies the executable; see Build
	Disk        Disk   `json:"disk"`
	// SyncNanos is the median time of an fdatasync of 4 KiB on Disk, just before the nodes started. A record of several
	// runs has the median of their times. It is 0 if it was not measured.
	SyncNanos int64 `json:"sync_ns,omitempty"`
	// CPUQuota is the cgroup CPU limit for this process and its children, in cores. It is 0 if there is no limit.
	CPUQuota float64 `json:"cpu_quota,omitempty"`
	// StealNanos is the CPU time that the hypervisor gave to other virtual machines during the measurement, summed over
	// all cores.
	StealNanos int64 `json:"steal_ns"`
	// OthersNanos is the CPU time that processes outside the benchmark used during the measurement. ThrottledNanos is
	// how long CPUQuota throttled the benchmark's own processes. Both are summed over the cores that the benchmark may
	// use.
	OthersNanos    int64 `json:"others_ns,omitempty"`
	ThrottledNanos int64 `json:"throttled_ns,omitempty"`
}

// Kind returns the names and values that must be equal for the timings of two machines to be comparable. The names are
// keys of the Go benchmark format. The host name is empty unless the CPU is unknown, because every container and CI job
// has its own. Memory is left out, because it needs a tolerance.
func (i *Info) Kind() [][2]string {
	host, quota := "", ""
	if i.CPU == "" {
		host = i.Host
	}
	if i.CPUQuota > 0 && i.CPUQuota < float64(i.Cores) { // a larger one limits nothing
		quota = strconv.FormatFloat(i.CPUQuota, 'g', 3, 64)
	}
	return [][2]string{{"goos", i.OS}, {"goarch", i.Arch}, {"cpu", i.CPU}, {"host", host}, {"kernel", i.Kernel},
		{"disk", i.Disk.Type}, {"device", cmp.Or(deviceKind.FindString(i.Disk.Device), i.Disk.Device)},
		{"cores", strconv.Itoa(i.Cores)}, {"gomaxprocs", strconv.Itoa(i.GOMAXPROCS)}, {"cpu-quota", quota}}
}

// deviceKind matches a device's name without its number, which is arbitrary for volumes attached to containers.
var deviceKind = regexp.MustCompile(`^/dev/(nvme|sd|vd|xvd|hd|mmcblk|md|mapper/|dm-|loop)`)

// Collect returns the machine's fingerprint. dataDir is the directory that will hold the logs, or an existing parent of
// it.
func Collect(dataDir string) Info {
	i := Info{
		OS: runtime.GOOS, Arch: runtime.GOARCH, Cores: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0),
		Go:       runtime.Version(),
		Governor: machine.ReadLine("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"), CPUQuota: machine.ReadQuota().Cores,
	}
	if proc, err := openProc(); err == nil {
		i.CPU = cpuModel(proc)
		if memory, err := proc.Meminfo(); err == nil && memory.MemTotalBytes != nil {
			i.MemoryBytes = int64(*memory.MemTotalBytes)
		}
	}
	i.Host, _ = os.Hostname()
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		i.Kernel = unix.ByteSliceToString(name.Release[:])
	}
	i.Version, i.Commit, i.Modified = Version()
	i.Build = Build()
	i.Disk, _ = DiskOf(dataDir)
	return i
}
