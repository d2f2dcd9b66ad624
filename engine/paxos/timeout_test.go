package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestTimeoutAdaptsToDelays checks that followers lengthen their election timeout after the leader's messages have been
// delayed. Otherwise they would depose a healthy leader again and again.
func TestTimeoutAdaptsToDelays(t *testing.T) {
	repeatedDelays(newTestCluster(t, 3, Config{Seed: 1}))
}

// repeatedDelays delays the leader's messages repeatedly by the same amount. Only the first delay may cause an
// election.
func repeatedDelays(c *simCluster) {
	const late = 9
	c = newTestCluster(c.t, 3, Config{Seed: 1, SilenceTicks: 7})
	tr := &trace{c: c, quiet: true}
	tr.elect(c.t, c.node(1))
	run := func(ticks int) {
		for range ticks {
			for _, nd := range c.nodes {
				c.tick(nd)
			}
			tr.settle()
		}
	}
	for _, nd := range c.nodes {
		nd.r.RoundTrip(0)
	}
	run(4 * c.node(1).r.c.ElectionTicks)
	leader := func() *testNode {
		for _, nd := range c.nodes {
			if nd.r.proposer.leading != nil {
				return nd
			}
		}
		return nil
	}
	for i := range 50 {
		led := leader()
		for range late {
			for _, nd := range c.nodes {
				if nd != led {
					c.tick(nd)
				}
			}
			tr.settle()
		}
		run(20)
		if now := leader(); i > 0 && now != led {
			c.t.Fatalf("the leader was deposed by a delay that had already occurred %d times", i)
		}
	}
}

// TestSkippedHeartbeatIsNoDelay checks which gaps between a leader's messages count as delays. Only an idle leader that
// may skip heartbeats is allowed one interval. Otherwise the timeout is too short under load, or too long when idle.
func TestSkippedHeartbeatIsNoDelay(t *testing.T) {
	for _, s := range []struct {
		lease      int64
		idle, want uint64
	}{{0, 100, 4}, {0, 6, 6}, {testLease, 100, 6}} {
		r := New(Config{Group: 1, Self: 2, Nodes: []wire.NodeID{1, 2, 3}, HeartbeatTicks: 2, SilenceTicks: 10,
			Lease: s.lease}, nil)
		r.now = 200
		r.election.heard, r.election.adaptiveTimeout.accepted = r.now-6, r.now-s.idle
		if got := r.election.leaderGap(); got != s.want {
			t.Errorf("%+v: a gap of 6 ticks counts as %d", s, got)
		}
		drain(r)
		r.Close()
	}
}
