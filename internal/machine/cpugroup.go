package machine

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// limitPeriod is the period of a CPUGroup in microseconds. It is the default of the kernel, Docker and Kubernetes.
const limitPeriod = 100_000

// CPULimitMin is the smallest limit that the kernel accepts, in cores.
const CPULimitMin = 0.01

// A CPUGroup is a cgroup that limits the CPU time of the processes in it.
type CPUGroup struct {
	Dir string
	v2  bool
}

// PlaceCPUGroup chooses the directory of a new cgroup with the given name. It does not create it.
func PlaceCPUGroup(name string) (CPUGroup, error) { return placeCPUGroup(cgroups("/", "cpu"), name) }

// placeCPUGroup chooses among this process's cgroups and their ancestors. In v2, a cgroup with processes does not pass
// controllers on, so the new one goes below the nearest ancestor that does. It must not escape a limit that way.
func placeCPUGroup(own []cgroup, name string) (CPUGroup, error) {
	if len(own) == 0 {
		return CPUGroup{}, errors.New("no cgroup file system with the cpu controller is mounted")
	}
	if i := slices.IndexFunc(own, func(g cgroup) bool { return !g.v2 }); i >= 0 {
		return CPUGroup{Dir: filepath.Join(own[i].dir, name)}, nil
	}
	for _, g := range own {
		if slices.Contains(strings.Fields(g.line("cgroup.subtree_control")), "cpu") {
			return CPUGroup{Dir: filepath.Join(g.dir, name), v2: true}, nil
		}
		for _, file := range []string{"cpu.max", "memory.max"} {
			if limit := g.line(file); limit != "" && !strings.HasPrefix(limit, "max") {
				return CPUGroup{}, fmt.Errorf("%s lacks cpu in cgroup.subtree_control, and a cgroup outside it would "+
					"escape its %s", g.dir, file)
			}
		}
	}
	return CPUGroup{}, fmt.Errorf("neither %s nor a cgroup above it has cpu in cgroup.subtree_control", own[0].dir)
}

// Create creates the cgroup with a limit in cores. The caller removes g.Dir, even if Create fails.
func (g CPUGroup) Create(cores float64) error {
	if err := os.Mkdir(g.Dir, 0o755); err != nil {
		return err
	}
	quota := int64(math.Round(cores * limitPeriod))
	if g.v2 {
		return g.write("cpu.max", quota, limitPeriod)
	}
	if err := g.write("cpu.cfs_period_us", limitPeriod); err != nil {
		return err
	}
	return g.write("cpu.cfs_quota_us", quota)
}

func (g CPUGroup) write(file string, numbers ...any) error {
	return os.WriteFile(filepath.Join(g.Dir, file), fmt.Appendln(nil, numbers...), 0o644)
}

// Cores returns the cgroup's limit, or 0 if the limit or the cgroup is gone.
func (g CPUGroup) Cores() float64 { return cgroup{g.Dir, g.v2}.cores() }

// Escaped reports whether a process is known to run outside the cgroup.
func (g CPUGroup) Escaped(pid int) bool {
	groups := cgroupsOf("/", strconv.Itoa(pid), "cpu")
	// A process leaves its cgroup while it exits, but loses its command line before that.
	alive := ReadLine(fmt.Sprintf("/proc/%d/cmdline", pid)) != ""
	return alive && len(groups) > 0 && !slices.Contains(groups, cgroup{g.Dir, g.v2})
}
