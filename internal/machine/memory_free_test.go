package machine

import "testing"

// The limit with the least left must count, even if it is a parent's, and the page cache must not.
func TestMemoryReader(t *testing.T) {
	const v1, v2 = "1 0 0:1 / /cg rw - cgroup cgroup rw,memory\n", "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw\n"
	for name, x := range map[string]struct {
		mounts     string
		files      map[string]string
		size, free int64
	}{
		"no limit": {v2, map[string]string{"cg/a/memory.max": "max\n"}, 100 << 10, 50 << 10},
		"high": {v2, map[string]string{"cg/a/memory.max": "9000\n", "cg/a/memory.high": "8000\n",
			"cg/a/memory.stat": "anon_thp 7\nanon 2000\nfile 6000\nshmem 100\nsock 50\n"}, 8000, 5850},
		"full parent": {v2, map[string]string{"cg/a/memory.max": "8000\n", "cg/memory.max": "20000\n",
			"cg/memory.stat": "anon 19000\n"}, 20000, 1000},
		"hidden parent": {v1, map[string]string{"cg/a/memory.limit_in_bytes": "9223372036854771712\n",
			"cg/a/memory.stat": "hierarchical_memory_limit 8000\ntotal_cache 5000\ntotal_rss 3000\n"}, 8000, 5000},
	} {
		x.files["proc/self/mountinfo"] = x.mounts
		x.files["proc/self/cgroup"] = "4:memory:/a\n0::/a\n"
		x.files["proc/self/status"] = "RssAnon:\t  1 kB\n"
		x.files["proc/meminfo"] = "MemTotal:  100 kB\nMemAvailable:  50 kB\n"
		r := MemoryReader{root: tree(t, x.files)}
		if got, ok := r.Read(); !ok || got != (Memory{x.size, x.free, 1024}) {
			t.Errorf("%s: %+v, %v", name, got, ok)
		}
	}
}
