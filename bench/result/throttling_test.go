package result

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
)

// TestThrottlingIsNamed checks that a CPU limit is named instead of free cores or the disk, but only if the operations
// waited for the throttled node.
func TestThrottlingIsNamed(t *testing.T) {
	disk, outside := Breakdown{Mean: ms, Disk: ms}, Breakdown{Mean: ms, Unexplained: ms}
	for name, c := range map[string]struct {
		stages      Breakdown
		periods     [3]int64 // of 80; node 1 leads
		limit, tail bool
	}{
		"the leader":     {disk, [3]int64{80, 0, 0}, true, true},
		"one follower":   {disk, [3]int64{0, 80, 0}, false, false},
		"both followers": {disk, [3]int64{0, 80, 70}, true, true},
		"often":          {outside, [3]int64{20, 0, 0}, true, true},
		"rarely":         {disk, [3]int64{4, 0, 0}, false, true},
		"never":          {outside, [3]int64{}, false, false},
		"another system": {Breakdown{}, [3]int64{0, 80, 0}, true, true},
	} {
		r := idle(ms)
		r.Config.Extra["cpu_limit"] = "0.25"
		r.Breakdown = c.stages
		r.Latency.Response = Latency{Count: 10_000, P50: ms, P99: 50 * ms, Mean: ms}
		r.Nodes = []Node{{Node: 1}, {Node: 2}, {Node: 3}}
		if c.stages.Mean > 0 {
			r.Nodes[0].Activity = engine.Activity{Requests: 1, Elapsed: 1e9, Log: 1e5, LogWrites: 1}
		}
		for i, n := range c.periods {
			r.Throttling = append(r.Throttling, Throttling{i + 1, 0.25, 80, n, n * 40 * ms})
		}
		r.Explain()
		named := func(b Bottleneck) bool { return b.Setting == "cpu-limit" && strings.Contains(b.Text, "of 80 periods") }
		if named(r.Bottleneck) != c.limit || named(r.Tail) != c.tail {
			t.Errorf("%s:\n%s\n%s", name, r.Bottleneck.Text, r.Tail.Text)
		}
	}
}

// TestIntervalIsNamed checks that a wait between batches is traced to the setting or to the limit that caused it.
func TestIntervalIsNamed(t *testing.T) {
	for interval, want := range map[string]string{"": "cpu-limit", "2ms": "batch-interval"} {
		r := idle(ms)
		r.Config.Extra = map[string]string{"cpu_limit": "0.25", "batch_interval": interval}
		r.Breakdown = Breakdown{Mean: ms, Batch: ms}
		r.Nodes[0].Activity = engine.Activity{Requests: 1, Elapsed: 1e9, Waits: engine.BatchWaits{Interval: 1}}
		r.Throttling = []Throttling{{Node: 1, Cores: 0.25, Periods: 80}}
		r.Explain()
		if r.Bottleneck.Setting != want {
			t.Errorf("want --%s: %s", want, r.Bottleneck.Text)
		}
	}
}
