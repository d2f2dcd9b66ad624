package members

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/wire"
)

// TestDifferentResultsAreReported gives one node a build that answers a command differently, and no Hasher. Every node must
// report that, also after the node has restarted from a snapshot with the right build, and all must keep running.
func TestDifferentResultsAreReported(t *testing.T) { synctest.Test(t, testDifferentResultsAreReported) }

func testDifferentResultsAreReported(t *testing.T) {
	fixed := false
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		wrong := c.Node == 3 && !fixed
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
			return engine.Simple{
				Do: func(cmd []byte) []byte {
					if wrong && string(cmd) == "new" {
						return []byte("unknown command")
					}
					return cmd
				},
				Save: func(io.Writer) error { return nil },
				Load: func(io.Reader) error { return nil },
			}
		}
	})
	expect := func(when string, want ...int) {
		t.Helper()
		time.Sleep(65 * time.Second) // an idle group sends its hashes once a minute
		var got []int
		for id := range wire.NodeID(3) {
			got = append(got, rig.Parts(c.Nodes[id+1]).Admission.Divergent())
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s, the nodes report %v divergent replicas, want %v", when, got, want)
		}
	}
	time.Sleep(5 * time.Second) // for the level to rise
	c.Propose("old")
	c.Halt(2)
	c.Start(2)
	expect("at first", 0, 0, 0)
	c.Propose("new")
	expect("after the command", 1, 1, 2)
	_, err := c.Nodes[3].Group(1).Snapshot(t.Context())
	c.Must(err)
	c.Halt(3)
	fixed = true
	c.Start(3)
	expect("after a restart", 1, 1, 2)
	c.Propose("old")
	c.Must(c.Leader().Group(1).ResetResultHash(t.Context()))
	c.Propose("new")
	expect("after a reset", 0, 0, 0)
}
