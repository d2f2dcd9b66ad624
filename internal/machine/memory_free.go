package machine

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// Memory describes the memory of this process, in bytes. The page cache counts as free.
type Memory struct {
	Size     int64 // the limit that has the least left: a cgroup's, or the machine's memory with its swap space
	Free     int64 // what all processes under that limit leave of it
	Resident int64 // the anonymous memory of this process
}

// A MemoryReader measures the memory repeatedly. The zero value is ready for use.
type MemoryReader struct {
	root     string // all paths are resolved under it
	groups   []cgroup
	listedAt time.Time
}

// relistAfter is how long it takes to notice that the process was moved to another cgroup.
const relistAfter = 5 * time.Second

// Read returns the current figures. ok is false if the system does not tell, or no file can be opened at the moment.
func (r *MemoryReader) Read() (m Memory, ok bool) {
	root := cmp.Or(r.root, "/")
	system := readFigures(filepath.Join(root, "proc/meminfo"))
	available, hasAvailable := system.get("MemAvailable:")
	resident, hasResident := readFigures(filepath.Join(root, "proc/self/status")).get("RssAnon:")
	if !hasAvailable || !hasResident {
		return m, false
	}
	m = Memory{Size: system.sum("MemTotal:", "SwapTotal:"), Free: available + system.sum("SwapFree:"), Resident: resident}
	if time.Since(r.listedAt) > relistAfter {
		r.groups = cgroups(root, "memory")
		r.listedAt = time.Now()
	}
	for i, g := range r.groups {
		limit := g.memoryLimit(i == 0)
		if limit == noMemoryLimit {
			continue
		}
		if free := limit - max(g.memoryUsed(), resident); free < m.Free {
			m.Size = limit
			m.Free = free
		}
	}
	return m, true
}

// memoryUsed returns the memory of the cgroup and its descendants that the kernel cannot drop.
func (g cgroup) memoryUsed() int64 {
	stat := readFigures(filepath.Join(g.dir, "memory.stat"))
	if g.v2 {
		return stat.sum("anon", "shmem", "sock")
	}
	return stat.sum("total_rss", "total_shmem")
}

// MemorySize returns the most memory that this process can get: MemoryLimit, or the machine's memory with its swap space.
func MemorySize() (bytes int64, ok bool) {
	bytes = readFigures("/proc/meminfo").sum("MemTotal:", "SwapTotal:")
	if limit, limited := MemoryLimit(); limited && (limit < bytes || bytes == 0) {
		return limit, true
	}
	return bytes, bytes > 0
}

// figures is the text of a file that has a name and a number on each line, and perhaps the unit kB.
type figures []byte

// readFigures returns no figures if the file cannot be read.
func readFigures(path string) figures {
	text, _ := os.ReadFile(path)
	return text
}

func (f figures) get(name string) (value int64, ok bool) {
	for line := range bytes.Lines(f) {
		end := bytes.IndexAny(line, " \t")
		if end < 0 || string(line[:end]) != name {
			continue
		}
		number, inKiB := bytes.CutSuffix(bytes.TrimSpace(line[end:]), []byte(" kB"))
		value, err := strconv.ParseInt(string(number), 10, 64)
		if inKiB {
			value <<= 10
		}
		return value, err == nil
	}
	return 0, false
}

// sum adds up the named figures that exist.
func (f figures) sum(names ...string) (total int64) {
	for _, name := range names {
		value, _ := f.get(name)
		total += value
	}
	return total
}
