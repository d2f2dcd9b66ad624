package machine

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// Quota is the cgroup CPU limit that applies to this process and its children.
type Quota struct {
	Cores     float64       // the tightest limit, in cores, or 0 if there is none
	Throttled time.Duration // time throttled since the cgroups were created, summed over all cores
}

// ReadQuota reads the CPU limits from cgroup v1 and v2. It considers the process's own cgroup and every visible
// ancestor.
func ReadQuota() Quota { return quotaUnder("/") }

// quotaUnder is like ReadQuota but resolves all paths under root.
func quotaUnder(root string) (q Quota) {
	for _, g := range cgroups(root, "cpu") {
		var limit, period string
		if g.v2 {
			limit, period, _ = strings.Cut(g.line("cpu.max"), " ") // for example "max 100000"
		} else {
			limit = g.line("cpu.cfs_quota_us") // -1 if there is no limit
			period = g.line("cpu.cfs_period_us")
		}
		allowed, err1 := strconv.ParseFloat(limit, 64)
		every, err2 := strconv.ParseFloat(period, 64)
		if err1 == nil && err2 == nil && allowed > 0 && every > 0 {
			if cores := allowed / every; q.Cores == 0 || cores < q.Cores {
				q.Cores = cores
			}
			q.Throttled += g.throttled()
		}
	}
	return q
}

// throttled returns how long the cgroup was throttled. The file has microseconds in v2 and nanoseconds in v1.
func (g cgroup) throttled() time.Duration {
	if micros, ok := g.stat("cpu.stat", "throttled_usec"); ok {
		return time.Duration(micros) * time.Microsecond
	}
	nanos, _ := g.stat("cpu.stat", "throttled_time")
	return time.Duration(nanos)
}

// ReadLine returns the first line of a file, or "" if it cannot be read.
func ReadLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimSpace(line)
}

// ProcsMax is the largest GOMAXPROCS that a node may be given.
const ProcsMax = 1024
