package machine

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A cgroup is the directory of a control group.
type cgroup struct {
	dir string
	v2  bool
}

// cgroups returns this process's cgroups that may have the controller, each followed by its visible ancestors. It
// resolves all paths under root.
func cgroups(root, controller string) []cgroup { return cgroupsOf(root, "self", controller) }

// cgroupsOf is like cgroups, for the process with the given directory in /proc.
func cgroupsOf(root, process, controller string) (all []cgroup) {
	mounts, err := os.ReadFile(filepath.Join(root, "proc/self/mountinfo"))
	if err != nil {
		return nil
	}
	groups, err := os.ReadFile(filepath.Join(root, "proc", process, "cgroup"))
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(groups)) { // id:controllers:path; controllers is empty in v2
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 || f[1] != "" && !slices.Contains(strings.Split(f[1], ","), controller) {
			continue
		}
		for mount := range strings.Lines(string(mounts)) {
			m, ok := parseMount(mount)
			v2 := f[1] == "" && m.Type == "cgroup2"
			v1 := f[1] != "" && m.Type == "cgroup" && slices.Contains(m.options, controller)
			if !ok || !v1 && !v2 {
				continue
			}
			// In a container, the root of the mount may be the container's own cgroup, while /proc/self/cgroup still
			// shows the full path on the host.
			below, err := filepath.Rel(m.root, f[2])
			if err != nil || strings.HasPrefix(below, "..") {
				below = "."
			}
			for ; below != "."; below = filepath.Dir(below) {
				all = append(all, cgroup{filepath.Join(root, m.Mount, below), v2})
			}
			all = append(all, cgroup{filepath.Join(root, m.Mount), v2})
			break
		}
	}
	return all
}

// line returns the first line of one of the cgroup's files, or "" if it cannot be read.
func (g cgroup) line(file string) string { return ReadLine(filepath.Join(g.dir, file)) }

// stat returns a value from a file that has a name and a number on each line.
func (g cgroup) stat(file, name string) (value int64, ok bool) {
	return g.figures(file).get(name)
}

func (g cgroup) figures(file string) figures { return readFigures(filepath.Join(g.dir, file)) }
