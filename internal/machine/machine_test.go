package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestParseMount checks that optional fields and escaped spaces in mountinfo do not shift the columns.
func TestParseMount(t *testing.T) {
	m, ok := parseMount(`36 35 98:0 /mnt1 /mnt\0402 rw,noatime master:1 shared:2 - ext3 /dev/root rw,errors=continue`)
	if want := (Disk{Mount: "/mnt 2", Type: "ext3", Device: "/dev/root"}); !ok || m.Disk != want {
		t.Errorf("got %+v, %v", m, ok)
	}
	// The file system 9p does not escape its options. Such a row, as on WSL, makes procfs reject the whole table, and
	// with it the warnings about every other disk. This package therefore has its own parser.
	if m, ok := parseMount(`9 8 0:7 / /Docker/host rw - 9p C:\134 rw,aname=drvfs;path=C:\Program Files`); !ok || m.Type != "9p" {
		t.Errorf("a space in the options: got %+v, %v", m, ok)
	}
	if _, ok := parseMount("36 35 98:0"); ok {
		t.Error("a truncated row was accepted")
	}
	if within("/data2", "/data") || !within("/data/x", "/data") || !within("/data", "/") {
		t.Error("a mount must match whole path elements")
	}
}

// TestTimesOf checks percentiles at the edges, where an off-by-one error would panic or report the wrong sample.
func TestTimesOf(t *testing.T) {
	if got := TimesOf(nil); got != (Times{}) {
		t.Errorf("of nothing: %+v", got)
	}
	if got := TimesOf([]int64{7}); got != (Times{P50: 7, P99: 7, P999: 7, Max: 7, Count: 1}) {
		t.Errorf("of one: %+v", got)
	}
	sample := make([]int64, 1000)
	for i := range sample {
		sample[i] = int64(1000 - i)
	}
	if got := TimesOf(sample); got != (Times{P50: 501, P99: 991, P999: 1000, Max: 1000, Count: 1000}) {
		t.Errorf("of 1..1000: %+v", got)
	}
}

// TestQuota checks that a CPU quota is found on any ancestor cgroup, in v1 and v2, and inside a container. If a quota
// were missed, throttled results would appear to come from the full machine.
func TestQuota(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  Quota
	}{
		"v2, two groups up": {map[string]string{
			"proc/self/cgroup":                   "0::/pod/box/task\n",
			"proc/self/mountinfo":                "30 25 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n",
			"sys/fs/cgroup/pod/cpu.max":          "150000 100000\n",
			"sys/fs/cgroup/pod/cpu.stat":         "usage_usec 5\nnr_throttled 3\nthrottled_usec 250000\n",
			"sys/fs/cgroup/pod/box/cpu.max":      "max 100000\n",
			"sys/fs/cgroup/pod/box/task/cpu.max": "400000 100000\n",
		}, Quota{1.5, 250 * time.Millisecond}},
		"v1 in a container": {map[string]string{
			"proc/self/cgroup":                            "5:memory:/docker/abc\n4:cpu,cpuacct:/docker/abc\n0::/\n",
			"proc/self/mountinfo":                         "40 30 0:30 /docker/abc /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n",
			"sys/fs/cgroup/cpu,cpuacct/cpu.stat":          "nr_throttled 3\nthrottled_time 40000000\n",
			"sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us":  "50000\n",
			"sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000\n",
		}, Quota{0.5, 40 * time.Millisecond}},
		"none": {map[string]string{
			"proc/self/cgroup":                    "1:cpu:/\n0::/\n",
			"proc/self/mountinfo":                 "40 30 0:30 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us":  "-1\n",
			"sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
		}, Quota{}},
		"no control groups": {nil, Quota{}},
	} {
		if got := quotaUnder(tree(t, c.files)); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// tree writes files to a new directory, and returns it.
func tree(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for file, text := range files {
		file = filepath.Join(root, file)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// A limit may be set on an ancestor, even a hidden one, and each cgroup version has its own way to say "no limit".
func TestMemoryLimit(t *testing.T) {
	const (
		v1   = "40 30 0:30 /docker/abc /cg ro - cgroup cgroup rw,memory\n"
		v2   = "30 25 0:26 / /cg rw - cgroup2 cgroup2 rw\n"
		none = "9223372036854771712\n"
	)
	for name, c := range map[string]struct {
		mount        string
		files        map[string]string
		limit, kills int64
	}{
		"v2, on an ancestor": {v2, map[string]string{
			"cg/memory.max":            "max\n",
			"cg/pod/memory.max":        "4096\n",
			"cg/pod/memory.events":     "oom_kill 7\n",
			"cg/pod/box/memory.max":    "8192\n",
			"cg/pod/box/memory.events": "oom 5\noom_kill 2\n",
		}, 4096, 2},
		"v2, none": {v2, map[string]string{"cg/pod/box/memory.max": "max\n"}, 0, 0},
		"v1": {v1, map[string]string{
			"cg/memory.limit_in_bytes": "8192\n",
			"cg/memory.oom_control":    "oom_kill_disable 0\noom_kill 3\n",
		}, 8192, 3},
		"v1, on a hidden ancestor": {v1, map[string]string{
			"cg/memory.limit_in_bytes": none,
			"cg/memory.stat":           "rss 1\nhierarchical_memory_limit 4096\n",
		}, 4096, 0},
		"v1, none": {v1, map[string]string{"cg/memory.limit_in_bytes": none}, 0, 0},
	} {
		c.files["proc/self/cgroup"] = "5:memory:/docker/abc\n0::/pod/box\n"
		c.files["proc/self/mountinfo"] = c.mount
		root := tree(t, c.files)
		limit, ok := memoryLimitUnder(root)
		if kills := oomKillsUnder(root); limit != c.limit || ok != (c.limit > 0) || kills != c.kills {
			t.Errorf("%s: limit %d, %v and %d kills, want %d and %d", name, limit, ok, kills, c.limit, c.kills)
		}
	}
}

// TestForgets checks that disks without a durable fsync are flagged and that normal disks are not.
func TestForgets(t *testing.T) {
	volatile, ok := parseMount(`36 35 0:98 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/u,workdir=/w,volatile`)
	if !ok || !volatile.Volatile {
		t.Errorf("overlay with volatile: %+v", volatile)
	}
	if newer, _ := parseMount(`36 35 0:98 / / rw - overlay overlay rw,upperdir=/u,uuid=on,fsync=volatile`); !newer.Volatile {
		t.Errorf("overlay with fsync=volatile: %+v", newer)
	}
	cached, _ := parseMount(`36 35 98:0 / /data rw - ext4 /dev/vda rw,nobarrier`)
	if !cached.NoBarrier {
		t.Errorf("ext4 with nobarrier: %+v", cached)
	}
	real := Times{P50: int64(20 * time.Microsecond), Count: 100}
	for _, c := range []struct {
		disk  Disk
		syncs Times
		want  string
	}{
		{volatile.Disk, Times{}, "volatile"},
		{Disk{Type: "tmpfs"}, real, "in memory"},
		{Disk{Type: "fuse.eat"}, Times{P50: 900, Count: 100}, "too fast to be real"},
		{Disk{Type: "ext4"}, real, ""},
		{Disk{Type: "ext4"}, Times{}, ""},
	} {
		if got := c.disk.Forgets(c.syncs); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v, %+v: %q, want %q", c.disk, c.syncs, got, c.want)
		}
	}
}
