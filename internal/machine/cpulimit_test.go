package machine

import (
	"testing"
	"time"
)

// The counters must come from the cgroup that has the tightest limit, in the units of its version.
func TestCPULimiter(t *testing.T) {
	const v1, v2 = "1 0 0:1 / /cg rw - cgroup cgroup rw,cpu\n", "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw\n"
	for name, x := range map[string]struct {
		mounts string
		files  map[string]string
		want   CPULimit
	}{
		"v2, parent": {v2, map[string]string{"cg/a/cpu.max": "90000 100000\n", "cg/cpu.max": "25000 50000\n",
			"cg/cpu.stat": "usage_usec 2000\nnr_periods 9\nnr_throttled 3\nthrottled_usec 1000\n"},
			CPULimit{0.5, 9, 3, time.Millisecond, 2 * time.Millisecond, true}},
		"v1": {v1, map[string]string{"cg/a/cpu.cfs_quota_us": "25000\n", "cg/a/cpu.cfs_period_us": "100000\n",
			"cg/a/cpu.stat": "nr_periods 9\nnr_throttled 3\nthrottled_time 7\n", "cg/a/cpuacct.usage": "8\n"},
			CPULimit{0.25, 9, 3, 7, 8, true}},
		"v1, cpuacct apart": {v1, map[string]string{"cg/a/cpu.cfs_quota_us": "1\n", "cg/a/cpu.cfs_period_us": "1\n",
			"cg/a/cpu.stat": "nr_periods 9\n"}, CPULimit{Cores: 1, Periods: 9}},
	} {
		x.files["proc/self/mountinfo"] = x.mounts
		x.files["proc/7/cgroup"] = "4:cpu:/a\n0::/a\n"
		limiter, ok := tightest(cgroupsOf(tree(t, x.files), "7", "cpu"))
		if got := limiter.Read(); !ok || got != x.want {
			t.Errorf("%s: %+v, %v", name, got, ok)
		}
	}
}
