package main

import (
	"runtime"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/host"
	"github.com/paxbench/paxbench/bench/peers/node"
)

// TestProcs checks that each engine runs with the GOMAXPROCS that its settings describe, because the wrong value would
// handicap it. The test is not parallel because it changes the environment that child processes inherit.
func TestProcs(t *testing.T) {
	t.Setenv(host.ProcsVariable, "")
	all := runtime.GOMAXPROCS(0)
	for _, e := range engines() {
		if e.ShareCores != strings.Contains(e.Settings, "GOMAXPROCS") {
			t.Errorf("%s: ShareCores does not match the description: %s", e.Name, e.Settings)
		}
		want := map[string]int{"paxbench": (all + 2) / 3, "pipe": all}[e.Name]
		if want == 0 {
			continue
		}
		ctx, k := testCluster(t, e, false, true)
		for _, p := range k.processes {
			var c node.Counters
			if err := p.ask(ctx, stateLimit, "Counters", 0, &c); err != nil || c.Procs != want {
				t.Errorf("%s: %d threads, want %d; %v", e.Name, c.Procs, want, err)
			}
		}
		k.stop()
	}
}
