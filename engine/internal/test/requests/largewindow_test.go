package requests

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestLeaderLossWithWindowOfLargeBatches stops the leader while it has the maximum number of 1 MiB batches in flight,
// and checks that a new leader is elected. A follower's promise to the candidate contains all those batches, so it is
// larger than the send queue. It must be delivered nevertheless.
func TestLeaderLossWithWindowOfLargeBatches(t *testing.T) {
	testutil.Long(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		c.NewStateMachine = fake.NewNull
		c.SegmentBytes = 0
	})
	c.Propose("a")
	l := c.Leader()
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
			if g.ProposeBlock(fake.EncodeBlock(0, 0, 0, big), engine.CompletionFunc(func(*engine.Result) { <-slots })) != nil {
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
	delete(c.Nodes, rig.ID(l))
	testcluster.Eventually(t, "a leader among the others", func() bool {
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
func windowFull(c *rig.Cluster, leader *engine.Node) bool {
	for id, n := range c.Nodes {
		if s := n.Group(1).Status(); id != rig.ID(leader) && s.LastSlot >= s.Chosen+30 && s.Chosen > 40 {
			return true
		}
	}
	return false
}
