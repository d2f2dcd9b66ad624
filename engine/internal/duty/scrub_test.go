package duty_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// groups is more than the 16 that are scrubbed in a second.
const groups = 20

// store is a store with one part to scrub.
type store struct {
	engine.DiskStateMachine
	scrubs atomic.Int32
	lost   atomic.Bool
}

var errLost = errors.New("a file is missing")

func (s *store) Check(from []byte) ([]byte, error) {
	if s.lost.Load() {
		return nil, errLost
	}
	if from == nil {
		return []byte("part"), nil
	}
	s.scrubs.Add(1)
	return nil, nil
}

// Snapshot returns a snapshot that takes several scrub intervals to write.
func (s *store) Snapshot() (engine.Snapshot, error) {
	view, err := s.DiskStateMachine.Snapshot()
	return slowSnapshot{view}, err
}

type slowSnapshot struct{ engine.Snapshot }

func (s slowSnapshot) WriteTo(w io.Writer) (int64, error) {
	time.Sleep(3 * time.Second)
	return s.Snapshot.WriteTo(w)
}

func startNode(t *testing.T) (*rig.Cluster, []*store) {
	stores := make([]*store, groups)
	c := rig.NewCluster(t, 1, false, func(c *engine.Config) {
		c.Groups = groups
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			stores[g-1] = &store{DiskStateMachine: rig.NewDiskTally(g)}
			return stores[g-1]
		}
	})
	return c, stores
}

// The work in each second is bounded, so the groups must take turns. Otherwise the last ones would never be checked.
func TestGroupsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, stores := startNode(t)
		for _, s := range stores {
			s.scrubs.Store(0)
		}
		time.Sleep(5500 * time.Millisecond)
		for i, s := range stores {
			if got := s.scrubs.Load(); got != 4 {
				t.Errorf("group %d was scrubbed %d times in 5 s, want 4", i+1, got)
			}
		}
	})
}

// A store that has lost files may hold the only copy of its state. The node must save every such store before it stops,
// including one that loses its files while another is being saved.
func TestStopsAfterEveryLostStoreIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stores := startNode(t)
		c.DoInEveryGroup(1, "a")
		stores[0].lost.Store(true)
		testcluster.Eventually(t, "the loss is noticed", func() bool {
			return c.View(1).Groups[0].Applier.Scrubber.StoreLost() != nil
		})
		time.Sleep(2 * time.Second)
		stores[groups-1].lost.Store(true)
		testcluster.Eventually(t, "the node stops", func() bool { return c.Nodes[1].Err() != nil })
		if err := c.Nodes[1].Err(); !errors.Is(err, engine.ErrStoreFailed) || !errors.Is(err, errLost) {
			t.Errorf("the node stops with %v", err)
		}
		for i, g := range c.View(1).Groups {
			if stores[i].lost.Load() && g.Snapshots.Newest() == 0 {
				t.Errorf("group %d was not saved", g.ID)
			}
		}
	})
}
