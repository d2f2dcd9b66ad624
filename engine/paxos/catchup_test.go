package paxos

import (
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestSlowJoiner adds a node that learns only one slot per tick to a cluster under load. If the node became a voter
// while it lags, writes would stop until it has caught up. The leader must throttle its clients so that the node can
// catch up first. It must not do so for a read replica, or for a node that would take too long anyway.
// If such a node keeps falling behind, the leader must abort the change.
func TestSlowJoiner(t *testing.T) {
	for _, s := range []struct {
		name          string
		load, backlog int // slots proposed per tick, and slots chosen before the node is added
		replica       bool
		added, slowed bool
	}{
		{"voter", 4, 15, false, true, true},
		{"voter at half the speed", 2, 30, false, true, true},
		{"read replica", 1, 30, true, true, false},
		{"read replica that falls behind", 2, 100, true, false, false},
		{"voter that is far behind", 2, 250, false, false, false},
		{"voter that is far behind, but gains", 0, 700, false, true, false},
	} {
		t.Run(s.name, func(t *testing.T) {
			const timeout = 10
			c := newTestCluster(t, 1, Config{Seed: 1, ElectionTicks: timeout, HeartbeatTicks: 1, RetransmitTicks: 2})
			defer c.close()
			nd := c.node(1)
			c.settle(100, func() bool { return nd.applied > 0 })
			write := func(n int) (taken int) {
				for range n {
					if _, o := c.propose(nd, fmt.Sprint(nd.r.proposer.leading.next)); o == Taken {
						taken++
					}
					c.sync(nd, 1<<30)
				}
				return taken
			}
			write(s.backlog)
			joiner := c.join(0)
			c.change(nd, Change{Add: wire.Member{Node: joiner.id}, ReadReplica: s.replica})
			slowed, idle := false, 0
			pending := func() bool { return nd.r.members.newest().Slot == 0 && nd.r.proposer.leading.change.on }
			for tick := 0; tick < 4*changeBehind*timeout && pending(); tick++ {
				taken := write(s.load)
				if idle++; taken > 0 || s.load == 0 {
					idle = 0
				}
				if slowed = slowed || taken < s.load; idle > timeout {
					t.Fatalf("the leader has taken no write for %d ticks", idle)
				}
				c.tick(nd)
				c.sync(nd, 1<<30)
				c.tick(joiner)
				c.sync(joiner, 1<<30)
				c.deliverSlowly(joiner)
			}
			if added := nd.r.members.newest().Slot != 0; added != s.added || slowed != s.slowed {
				t.Fatalf("added = %v and slowed = %v, want %v and %v", added, slowed, s.added, s.slowed)
			}
			if pending() {
				t.Error("the change is still pending")
			}
			if lag := nd.r.members.newest().Slot - joiner.applied; s.added && !s.replica && lag > 2*timeout {
				t.Errorf("the new voter needs %d ticks to catch up", lag)
			}
		})
	}
}

// deliverSlowly delivers all frames, except that it lets nd learn only its next slot. Later slots stay on the network.
func (c *simCluster) deliverSlowly(nd *testNode) {
	next, held := nd.applied+1, []packet(nil)
	for len(c.net) > 0 {
		p := c.net[0]
		c.net = c.net[1:]
		f := wire.GetCopy(p.frame)
		if m := mustDecode(f); m.Kind != wire.KindLearn || m.Slot <= next {
			c.hand(p)
		} else if !slices.ContainsFunc(held, func(q packet) bool { return slices.Equal(q.frame, p.frame) }) {
			held = append(held, p)
		}
		f.Release()
	}
	c.net = held
}
