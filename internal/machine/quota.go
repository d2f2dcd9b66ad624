package machine

import (
	"os"
	"path/filepath"
	"slices"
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
	mounts, err := os.ReadFile(filepath.Join(root, "proc/self/mountinfo"))
	if err != nil {
		return q
	}
	groups, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return q
	}
	for line := range strings.Lines(string(groups)) { // id:controllers:path; controllers is empty in v2
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 || f[1] != "" && !slices.Contains(strings.Split(f[1], ","), "cpu") {
			continue
		}
		for mount := range strings.Lines(string(mounts)) {
			m, ok := parseMount(mount)
			v2 := f[1] == "" && m.Type == "cgroup2"
			v1 := f[1] != "" && m.Type == "cgroup" && slices.Contains(m.options, "cpu")
			if !ok || !v1 && !v2 {
				continue
			}
			// In a container, the root of the mount may be the container's own cgroup, while /proc/self/cgroup still
			// shows the full path on the host.
			below, err := filepath.Rel(m.root, f[2])
			if err != nil || strings.HasPrefix(below, "..") {
				below = "."
			}
			q.addHierarchy(filepath.Join(root, m.Mount), below, v2)
			break
		}
	}
	return q
}

// addHierarchy adds the limits of the cgroup at mount/below and of its ancestors to q.
func (q *Quota) addHierarchy(mount, below string, v2 bool) {
	for {
		dir := filepath.Join(mount, below)
		var limit, period string
		if v2 {
			limit, period, _ = strings.Cut(ReadLine(filepath.Join(dir, "cpu.max")), " ") // for example "max 100000"
		} else {
			// the quota is -1 if there is no limit
			limit, period = ReadLine(filepath.Join(dir, "cpu.cfs_quota_us")),
				ReadLine(filepath.Join(dir, "cpu.cfs_period_us"))
		}
		allowed, err1 := strconv.ParseFloat(limit, 64)
		every, err2 := strconv.ParseFloat(period, 64)
		if err1 == nil && err2 == nil && allowed > 0 && every > 0 {
			if cores := allowed / every; q.Cores == 0 || cores < q.Cores {
				q.Cores = cores
			}
			q.Throttled += throttled(filepath.Join(dir, "cpu.stat"))
		}
		if below == "." {
			return
		}
		below = filepath.Dir(below)
	}
}

// throttled returns the throttled time from a cpu.stat file. The file has microseconds in v2 and nanoseconds in v1.
func throttled(file string) time.Duration {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case err != nil:
		case name == "throttled_usec":
			return time.Duration(n) * time.Microsecond
		case name == "throttled_time":
			return time.Duration(n)
		}
	}
	return 0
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
