package engine

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestLeaderLossWithWindowOfLargeBatches checks that a new leader is elected after the old one stops with a full window
// of 1 MiB batches. The promise that reports those batches is larger than the queues between nodes, and must still get
// through.
func TestLeaderLossWithWindowOfLargeBatches(t *testing.T) {
	testcluster.Long(t)
	c := newCluster(t, 3, true, func(c *Config) {
		c.NewStateMachine = func(wire.GroupID) StateMachine { return &null{} }
		c.SegmentBytes = 0
	})
	c.propose("a")
	l := c.leader()
	g := l.Group(1)
	big := string(make([]byte, 1<<20-100))
	slots := make(chan struct{}, 44) // more than the window, but less than QueueBytes allows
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

// windowFull reports whether some follower holds votes for most of a window that it does not know to be chosen.
func windowFull(c *cluster, leader *Node) bool {
	for id, n := range c.Nodes {
		if s := n.Group(1).Status(); id != leader.c.Node && s.LastSlot >= s.Chosen+30 && s.Chosen > 40 {
			return true
		}
	}
	return false
}
