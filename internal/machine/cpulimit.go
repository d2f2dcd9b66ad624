package machine

import (
	"strconv"
	"strings"
	"time"
)

// CPULimit describes the tightest CPU limit of a process. The counters start with the cgroup, and cover all its processes.
type CPULimit struct {
	Cores            float64       // 0 if there is no limit
	Periods          int64         // periods in which the cgroup has run; one usually lasts 100 ms
	ThrottledPeriods int64         // periods in which it has used up its quota
	Throttled        time.Duration // how long it was stopped, summed over all cores

	Used    time.Duration // its CPU time
	HasUsed bool          // false in cgroup v1 if the controller cpuacct is mounted apart
}

// A CPULimiter is the cgroup that has the tightest CPU limit of a process.
type CPULimiter struct{ group cgroup }

// FindCPULimiter searches a process's cgroup and its visible ancestors, in v1 and v2. The pid 0 means this process. ok is
// false if none has a limit.
func FindCPULimiter(pid int) (l CPULimiter, ok bool) {
	if pid == 0 {
		return tightest(cgroups("/", "cpu"))
	}
	return tightest(cgroupsOf("/", strconv.Itoa(pid), "cpu"))
}

// tightest prefers the innermost of equal limits, such as a container's to its pod's.
func tightest(groups []cgroup) (l CPULimiter, ok bool) {
	var least float64
	for _, g := range groups {
		if cores := g.cores(); cores > 0 && (least == 0 || cores < least) {
			least = cores
			l.group = g
		}
	}
	return l, least > 0
}

// Read returns the current figures. They are all zero if the limit is gone, or cannot be read at the moment.
func (l CPULimiter) Read() CPULimit {
	g := l.group
	stat := g.figures("cpu.stat")
	c := CPULimit{Cores: g.cores(), Periods: stat.sum("nr_periods"), ThrottledPeriods: stat.sum("nr_throttled")}
	if c.Cores == 0 || len(stat) == 0 {
		return CPULimit{}
	}
	if g.v2 {
		c.Throttled = time.Duration(stat.sum("throttled_usec")) * time.Microsecond
		c.Used = time.Duration(stat.sum("usage_usec")) * time.Microsecond
		c.HasUsed = true
		return c
	}
	c.Throttled = time.Duration(stat.sum("throttled_time"))
	used, err := strconv.ParseInt(g.line("cpuacct.usage"), 10, 64)
	c.Used = time.Duration(used)
	c.HasUsed = err == nil
	return c
}

// cores returns the cgroup's own CPU limit, or 0 if it has none.
func (g cgroup) cores() float64 {
	var limit, period string
	if g.v2 {
		limit, period, _ = strings.Cut(g.line("cpu.max"), " ") // for example "max 100000"
	} else {
		limit = g.line("cpu.cfs_quota_us") // -1 if there is no limit
		period = g.line("cpu.cfs_period_us")
	}
	allowed, _ := strconv.ParseFloat(limit, 64)
	every, _ := strconv.ParseFloat(period, 64)
	if allowed <= 0 || every <= 0 {
		return 0
	}
	return allowed / every
}
