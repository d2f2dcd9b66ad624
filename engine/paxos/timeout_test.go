package paxos

import "testing"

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
