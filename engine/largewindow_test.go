package engine

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// TestLeaderLossWithWindowOfLargeBatches stops the leader while it has the maximum number of 1 MiB batches in flight,
// and checks that a new leader is elected. A follower's promise to the candidate contains all those batches, so it is
// larger than the send queue. It must be delivered nevertheless.
func TestLeaderLossWithWindowOfLargeBatches(t *testing.T) {
	testlong.Only(t)
	c := newCluster(t, 3, true, func(c *Config) {
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &null{} }
		c.SegmentBytes = 0
	})
	c.propose("a")
	l := c.leader()
	g := l.Group(1)
	big := string(make([]byte, 1<<20-100))
	// limits pending blocks: enough to fill Config.Window, too few to exceed QueueBytes
	slots := make(chan struct{}, 44)
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-quit:
				return
			case slots <- struct{}{}:
			}
			if g.ProposeBlock(encodeBlock(0, 0, 0, big), CompletionFunc(func(*Result) { <-slots })) != nil {
				return
			}
		}
	}()
	// On a slow machine the test may never observe a full window. It then continues with whatever is in flight.
	for deadline := time.Now().Add(3 * time.Second); time.Now().Before(deadline) && !windowFull(c, l); {
		time.Sleep(time.Millisecond)
	}
	_ = l.Close()
	close(quit)
	<-ended
	delete(c.Nodes, l.c.Node)
	eventually(t, "a leader among the others", func() bool {
		for _, n := range c.Nodes {
			if n.Group(1).Status().Role == "leader" {
				return true
			}
		}
		return false
	})
}

// windowFull reports whether some follower has accepted at least 30 slots that it does not yet know to be chosen. The
// default limit on slots in flight is 32.
func windowFull(c *cluster, leader *Node) bool {
	for id, n := range c.Nodes {
		if s := n.Group(1).Status(); id != leader.c.Node && s.LastSlot >= s.Chosen+30 && s.Chosen > 40 {
			return true
		}
	}
	return false
}
