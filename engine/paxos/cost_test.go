package paxos

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// cost is the cost of one command in an otherwise idle cluster. Each message takes one delay. Disk writes take no time
// and are counted separately.
type cost struct {
	delays   int // message delays until the proposing node knows that the command is chosen
	waits    int // disk writes on the critical path, excluding those that overlap a round trip
	messages int // messages sent until all nodes know the result, excluding heartbeats
	syncs    int // fsyncs on all nodes
	all      int // message delays until all nodes know that the command is chosen
}

// TestCosts checks the exact number of message delays, messages and disk writes that each mode needs for one command in
// an idle cluster. No other test would notice extra work, because a slower protocol is still correct. Followers learn
// the result from the leader's next heartbeat, which counts as a delay but not as a message.
func TestCosts(t *testing.T) {
	for _, c := range []struct {
		name  string
		mode  Mode
		learn Learn
		nodes int
		at    wire.NodeID // the proposing node; node 1 is the leader
		want  cost
	}{
		// Multi-Paxos sends Accept and Accepted. A command from another node would take two more delays, to the leader
		// and back.
		{"multi", ModeMulti, LearnOne, 3, 1, cost{2, 1, 4, 3, 3}},
		{"multi", ModeMulti, LearnOne, 5, 1, cost{2, 1, 8, 5, 3}},
		{"multi, all learn", ModeMulti, LearnAll, 3, 1, cost{2, 1, 8, 3, 2}},
		// Basic Paxos records its own promise first. It then sends Prepare, Promise, Accept and Accepted, and finally
		// Chosen to the nodes that do not count votes.
		{"basic", ModeBasic, LearnOne, 3, 2, cost{4, 3, 10, 6, 5}},
		{"basic", ModeBasic, LearnOne, 5, 2, cost{4, 3, 20, 10, 5}},
		{"basic, all learn", ModeBasic, LearnAll, 3, 2, cost{4, 3, 12, 6, 4}},
		// Fast Paxos sends Accept from any node, FastAccepted to the proposer and the coordinator, and finally the
		// result to the other nodes.
		{"fast, at the coordinator", ModeFast, LearnOne, 3, 1, cost{2, 1, 6, 3, 3}},
		{"fast, elsewhere", ModeFast, LearnOne, 3, 2, cost{2, 1, 7, 3, 3}},
		{"fast, at the coordinator", ModeFast, LearnOne, 5, 1, cost{2, 1, 12, 5, 3}},
		{"fast, elsewhere", ModeFast, LearnOne, 5, 2, cost{2, 1, 15, 5, 3}},
		{"fast, all learn", ModeFast, LearnAll, 3, 2, cost{2, 1, 8, 3, 2}},
	} {
		t.Run(fmt.Sprintf("%s of %d", c.name, c.nodes), func(t *testing.T) {
			got := measure(t, c.mode, c.learn, c.nodes, c.at)
			got.waits = critical(t, c.mode, c.learn, c.nodes, c.at) - got.delays
			t.Logf("%s of %d: %d message delays, %d messages, %d fsyncs (%d in a row); all nodes know after %d delays",
				c.name, c.nodes, got.delays, got.messages, got.syncs, got.waits, got.all)
			if got != c.want {
				t.Errorf("one command costs %+v, want %+v", got, c.want)
			}
		})
	}
}

// TestCollisionCosts checks that a collision adds only the two message delays of coordinated recovery (Fast Paxos,
// section 3.2). Nodes 2 and 3 propose at the same time, vote for their own values and notify the coordinator. The
// coordinator sees the collision after one delay and starts a classic round. It knows the chosen value after three
// delays and the proposers know it after four, the same as in ModeBasic without a collision. The losing value takes two
// more delays in the next slot.
func TestCollisionCosts(t *testing.T) {
	c := idle(t, Config{Mode: ModeFast}, 3)
	defer c.close()
	for _, id := range []wire.NodeID{2, 3} {
		if _, o := c.propose(c.node(id), fmt.Sprint("of ", id)); o != Taken {
			t.Fatal(o)
		}
	}
	var got []int
	for delay := 0; delay < 20 && len(got) < 3; delay++ {
		if delay > 0 {
			c.exchange()
		}
		c.syncAll()
		if len(got) == 0 && c.node(1).applied >= 2 {
			got = append(got, delay)
		}
		for _, id := range []wire.NodeID{2, 3} {
			if nd := c.node(id); len(got) > 0 && len(got) < 3 && len(nd.proposed) == 0 && nd.starts == 1 {
				nd.starts++ // mark this node as counted
				got = append(got, delay)
			}
		}
	}
	if fmt.Sprint(got) != "[3 4 6]" {
		t.Errorf("the coordinator, the winner and the loser know the result after %v delays, want 3, 4 and 6", got)
	}
	if c.stats["collision"] != 1 || c.stats["displaced"] != 1 || c.stats["finishing"] != 0 {
		t.Errorf("%v", c.stats)
	}
}

// idle returns a cluster with no messages in flight. Node 1 is the leader, except in ModeBasic, which has none.
func idle(t testing.TB, cfg Config, nodes int) *simCluster {
	cfg.Seed = 1
	c := newTestCluster(t, nodes, cfg)
	tr := &trace{c: c, quiet: true}
	if cfg.Mode != ModeBasic {
		tr.elect(t, c.node(1))
	}
	ok := c.settle(100, func() bool {
		for _, nd := range c.nodes {
			if nd.applied != c.node(1).applied && !nd.auxiliary(c) {
				return false
			}
		}
		return len(c.net) == 0 && !c.node(1).r.Status().Engaged
	})
	for len(c.net) > 0 {
		c.deliver(0)
	}
	c.syncAll()
	if !ok || cfg.Mode != ModeBasic && c.node(1).r.election.role != Leader {
		t.Fatalf("not idle: %+v, %d on the net", c.node(1).r.Status(), len(c.net))
	}
	return c
}

// syncAll syncs every disk and returns how many of them had unsynced records.
func (c *simCluster) syncAll() (wrote int) {
	for _, nd := range c.nodes {
		if nd.synced < len(nd.disk) {
			wrote++
		}
		c.sync(nd, 1<<30)
	}
	return wrote
}

// exchange delivers the messages that are currently on the network, but not the replies to them.
func (c *simCluster) exchange() (messages int) {
	for n := len(c.net); n > 0; n-- {
		c.deliver(0)
		messages++
	}
	return messages
}

func measure(t *testing.T, mode Mode, learn Learn, nodes int, at wire.NodeID) (got cost) {
	c := idle(t, Config{Mode: mode, Learn: learn}, nodes)
	defer c.close()
	nd := c.node(at)
	slot, o := c.propose(nd, "x")
	if o != Taken {
		t.Fatal(o)
	}
	allLearned := func() bool {
		for _, n := range c.nodes {
			if n.applied < slot {
				return false
			}
		}
		return true
	}
	for delay := 0; delay < 20 && (got.all == 0 || len(c.net) > 0); delay++ {
		if delay > 0 {
			got.messages += c.exchange()
			if got.delays != 0 && !allLearned() && len(c.net) == 0 && mode == ModeMulti {
				// The followers learn the result from the next heartbeat.
				for len(c.net) == 0 {
					c.tick(nd)
				}
				c.exchange()
				c.net = nil // drop the heartbeat replies
			}
		}
		got.syncs += c.syncAll()
		if got.delays == 0 && nd.applied >= slot {
			got.delays = delay
		}
		if got.all == 0 && allLearned() {
			got.all = delay
		}
	}
	return got
}

// critical returns the time until the proposing node knows that a command is chosen, if each message and each disk
// write takes one unit of time.
func critical(t *testing.T, mode Mode, learn Learn, nodes int, at wire.NodeID) int {
	c := idle(t, Config{Mode: mode, Learn: learn}, nodes)
	defer c.close()
	nd := c.node(at)
	slot, o := c.propose(nd, "x")
	if o != Taken {
		t.Fatal(o)
	}
	for unit := 1; unit < 50; unit++ {
		writes := make([]int, nodes)
		for i, n := range c.nodes {
			writes[i] = len(n.disk) - n.synced
		}
		c.exchange()
		for i, n := range c.nodes {
			c.sync(n, writes[i])
		}
		if nd.applied >= slot {
			return unit
		}
	}
	t.Fatal("never chosen")
	return 0
}
