package machine

import (
	"os"
	"strconv"
)

// noMemoryLimit is above any real limit. Cgroup v1 shows the absence of a limit as a number just below 1<<63.
const noMemoryLimit = 1 << 62

// MemoryLimit returns the lowest memory limit of this process's cgroup and its ancestors, in cgroup v1 or v2. ok is
// false if there is none. All processes in the cgroup share the limit.
func MemoryLimit() (bytes int64, ok bool) { return memoryLimitUnder("/") }

// memoryLimitUnder is like MemoryLimit but resolves all paths under root.
func memoryLimitUnder(root string) (bytes int64, ok bool) {
	bytes = noMemoryLimit
	for i, g := range cgroups(root, "memory") {
		bytes = min(bytes, g.memoryLimit(i == 0))
	}
	if bytes == noMemoryLimit {
		return 0, false
	}
	return bytes, true
}

// memoryLimit returns the cgroup's limit, or noMemoryLimit. Above memory.high, the kernel all but stops a process. own
// says that this is the process's cgroup, and not an ancestor.
func (g cgroup) memoryLimit(own bool) int64 {
	read := func(file string) int64 {
		if limit, err := strconv.ParseInt(g.line(file), 10, 64); err == nil {
			return min(limit, noMemoryLimit)
		}
		return noMemoryLimit // the file holds "max"
	}
	if g.v2 {
		return min(read("memory.max"), read("memory.high"))
	}
	limit := read("memory.limit_in_bytes")
	if !own {
		return limit
	}
	// Only v1 also reveals the limits of the ancestors that a container hides.
	if inherited, ok := g.stat("memory.stat", "hierarchical_memory_limit"); ok {
		return min(limit, inherited)
	}
	return limit
}

// MemoryShare returns the GOMEMLIMIT for each of several Go processes that share MemoryLimit. It leaves a fifth for the
// kernel, the programs' code and unwritten pages. ok is false if there is no limit, or if the user has set GOMEMLIMIT.
func MemoryShare(processes int) (bytes int64, ok bool) {
	limit, ok := MemoryLimit()
	if !ok || os.Getenv("GOMEMLIMIT") != "" {
		return 0, false
	}
	return limit / 5 * 4 / int64(processes), true
}

// OOMKills returns how many processes of this process's cgroup the kernel has killed for lack of memory, whether the
// cgroup or the machine ran out. It returns 0 if the kernel does not tell.
func OOMKills() int64 { return oomKillsUnder("/") }

// oomKillsUnder is like OOMKills but resolves all paths under root.
func oomKillsUnder(root string) int64 {
	for _, g := range cgroups(root, "memory") {
		file := "memory.events"
		if !g.v2 {
			file = "memory.oom_control"
		}
		if kills, ok := g.stat(file, "oom_kill"); ok {
			return kills
		}
	}
	return 0
}
