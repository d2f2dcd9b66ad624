package bench

import (
	"context"
	"runtime"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/launch"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestRunProcs checks that the nodes run with the GOMAXPROCS that the result records. Otherwise results with different
// values could not be told apart.
func TestRunProcs(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for asked, want := range map[int]int{0: runtime.GOMAXPROCS(0), 5: 5} {
		config := quick(t)
		config.Procs = asked
		config.hooks.Cluster = func(cl *launch.Cluster) {
			for i := range cl.Addrs() {
				if m, err := cl.Nodes().Metrics(context.Background(), i, false); err != nil || m.Procs != want {
					t.Errorf("%d asked for: node %d has %d threads, want %d; %v", asked, i+1, m.Procs, want, err)
				}
			}
		}
		if r := mustRun(t, config); r.Config.Procs != want {
			t.Errorf("%d asked for: the record says %d, want %d", asked, r.Config.Procs, want)
		}
	}
}
