package bench

import (
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestRegions checks the latency at each place against the arithmetic: the round trip to the leader, the leader's to its
// nearest peer, and a sync. A client that bypassed its links, or another leader, would be faster at some place.
func TestRegions(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	c.Network.Regions, c.Leader, c.SyncTime = "1-2=10ms/1-3=60ms/2-3=30ms", 3, 8*time.Millisecond
	c.Load.Places, c.Load.Clients, c.Load.Rate = []int{1, 2, 3}, 3, 100
	c.Engine.ElectionTimeout = time.Second
	r := mustRun(t, c)
	for i, least := range []int64{60 + 30 + 8, 30 + 30 + 8, 30 + 8} {
		if got := r.Classes[i]; got.Place != i+1 || got.Response.P50 < least*1e6 {
			t.Errorf("%+v, want at least %d ms", got, least)
		}
	}
	a := r.Nodes[2].Activity
	if a.Batches == 0 || a.Log/a.LogWrites < 8e6 || a.RoundTrip < 25e6 || r.ClientRoundTrip < 20e6 ||
		r.ClientRoundTrip > 40e6 {
		t.Errorf("the leader measured %+v, and the clients' round trip is %s", a, result.Duration(r.ClientRoundTrip))
	}
}

// TestReplace replaces a node under load. The audit must find every write on the new node, which started empty.
func TestReplace(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := quick(t)
	f, err := cluster.ParseFault("replace:node2@100ms")
	if err != nil {
		t.Fatal(err)
	}
	c.Faults, c.Engine.Groups, c.Load.Duration = []cluster.Fault{f}, 2, 1500*time.Millisecond
	r := mustRun(t, c)
	if len(r.Faults) == 0 {
		t.Fatalf("the load ended before the fault was injected: %+v", r.Validity)
	}
	if f := r.Faults[0]; f.CaughtUp <= 0 || f.Writes == nil ||
		!strings.Contains(strings.Join(f.Notes, "; "), "node 5 took the place of node 2") {
		t.Errorf("%+v", f)
	}
}

// TestDeploymentRefused checks that a setting which a run could not honour is refused by its name.
func TestDeploymentRefused(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"no node 4":         func(c *Config) { c.Network.Regions = "1-4=1ms" },
		"1 of the 3 pairs":  func(c *Config) { c.Network.Regions = "1-2=1ms" },
		"listed twice":      func(c *Config) { c.Network.Regions = "1-2=1ms/2-1=2ms" },
		"as in 1-2=20ms":    func(c *Config) { c.Network.Regions = "1-2=20" },
		"--leader 4":        func(c *Config) { c.Leader = 4 },
		"equally close":     func(c *Config) { c.Load.Places = []int{1} },
		"--sync-time":       func(c *Config) { c.SyncTime, c.Cluster = time.Millisecond, Remote },
		"--cpu-limit needs": func(c *Config) { c.CPULimit, c.Cluster = 1, Remote },
		"--cpu-limit with":  func(c *Config) { c.CPULimit, c.Cluster = 1, InProc },
		"--cpu-limit 0.001": func(c *Config) { c.CPULimit = 0.001 },
		"replaces one node": func(c *Config) { c.Faults = []cluster.Fault{{Kind: "replace", Target: "all"}} },
		"cannot change": func(c *Config) {
			c.Faults, c.Engine.Mode = []cluster.Fault{{Kind: "replace", Target: "leader"}}, "fast"
		},
	} {
		c := DefaultConfig()
		change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
