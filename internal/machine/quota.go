package machine

import (
	"os"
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
	groups := cgroups(root, "cpu")
	if l, ok := tightest(groups); ok {
		q.Cores = l.group.cores()
	}
	for _, g := range groups {
		q.Throttled += CPULimiter{g}.Read().Throttled
	}
	return q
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
