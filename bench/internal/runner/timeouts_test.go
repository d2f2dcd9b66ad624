package runner

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/result"
)

// TestConflict checks that different timeouts matter as soon as either run reaches the shorter one, and no sooner. The
// records are old ones, whose timeouts follow from their settings.
func TestConflict(t *testing.T) {
	for name, c := range map[string]struct {
		change func(ours, etcd *result.Result)
		want   bool
	}{
		"not reached": {func(ours, _ *result.Result) { ours.Latency.Response.Max = 9e8 }, false},
		"outwaited":   {func(ours, _ *result.Result) { ours.Latency.Response.Max = 4e9 }, true},
		"timed out":   {func(_, etcd *result.Result) { etcd.Throughput.Unknown = 1 }, true},
		"never sent":  {func(_, etcd *result.Result) { etcd.Throughput.Expired = 1 }, true},
		"same timeout": {func(ours, etcd *result.Result) {
			ours.Timeout = int64(time.Second)
			etcd.Throughput.Unknown = 1
		}, false},
		"same by option": {func(_, etcd *result.Result) {
			etcd.Config.Extra = map[string]string{"system_option": "election-timeout=2s,timeout=10s"}
			etcd.Throughput.Unknown = 1
		}, false},
	} {
		ours := result.Result{Config: result.Config{Rate: 100, Faults: []string{"pause:leader@1s+8s"}}}
		etcd := ours
		etcd.Config.System = "etcd"
		c.change(&ours, &etcd)
		if why := TimeoutConflict([]*result.Result{&ours, &etcd}); (why != "") != c.want {
			t.Errorf("%s: %q", name, why)
		}
	}
}
