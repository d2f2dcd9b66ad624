package engine

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testlong"
)

// TestReadyWaitsForReplay checks that a restarted node is not ready until it has applied its log, however short the log
// is. A rolling restart would otherwise leave no node that can answer a client.
func TestReadyWaitsForReplay(t *testing.T) {
	testlong.Slow(t)
	withBothStores(t, testReadyWaitsForReplay)
}

func testReadyWaitsForReplay(t *testing.T, store func(*Config)) {
	c := newCluster(t, 3, false, store)
	for range 3 {
		c.propose("x")
	}
	commands := c.equal(1).Commands
	id := c.followers(c.leader())[0].c.Node
	c.Stop(id)
	if c.leader().Group(1).applier.OnDisk() { // a store has nothing to replay, so let it miss as many commands
		for range commands {
			c.propose("x")
		}
	}
	tokens := make(chan struct{})
	defer close(tokens)
	c.config = func(c *Config) {
		gated(tokens)(c)
		store(c)
	}
	c.Start(id)
	n := c.Nodes[id]
	for range commands {
		eventually(t, "the node waits only for its state machine", func() bool {
			err := n.Ready()
			if err == nil {
				t.Fatalf("ready after %d of %d commands", n.Group(1).applier.Commands(), commands)
			}
			return strings.Contains(err.Error(), "has applied its log up to") || strings.Contains(err.Error(), "hangs")
		})
		tokens <- struct{}{}
	}
	eventually(t, "the node is ready", func() bool { return n.Ready() == nil })
}
