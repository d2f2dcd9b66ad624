package members

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReadyWaitsForReplay checks that a restarted node is not ready until it has applied its log, however short the log
// is. A rolling restart would otherwise leave no node that can answer a client.
func TestReadyWaitsForReplay(t *testing.T) {
	testutil.Slow(t)
	rig.WithBothStores(t, testReadyWaitsForReplay)
}

func testReadyWaitsForReplay(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, false, store)
	for range 3 {
		c.Propose("x")
	}
	commands := c.Equal(1).Commands
	id := rig.ID(c.Followers(c.Leader())[0])
	c.Stop(id)
	if rig.Stages(c.Leader().Group(1)).Applier.OnDisk() { // a store has nothing to replay, so let it miss as many commands
		for range commands {
			c.Propose("x")
		}
	}
	tokens := make(chan struct{})
	defer close(tokens)
	c.Config = func(c *engine.Config) {
		c.NewStateMachine = fake.GatedTallies(tokens)
		store(c)
	}
	c.Start(id)
	n := c.Nodes[id]
	for range commands {
		testcluster.Eventually(t, "the node waits only for its state machine", func() bool {
			err := n.Ready()
			if err == nil {
				t.Fatalf("ready after %d of %d commands", rig.Stages(n.Group(1)).Applier.Commands(), commands)
			}
			return strings.Contains(err.Error(), "has applied its log up to") || strings.Contains(err.Error(), "hangs")
		})
		tokens <- struct{}{}
	}
	testcluster.Eventually(t, "the node is ready", func() bool { return n.Ready() == nil })
}
