package requests

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// smallBudget configures the smallest budget, and state machines that call do and answer each query with 1 MiB.
func smallBudget(c *engine.Config, groups int, do func(wire.GroupID)) {
	answer := make([]byte, 1<<20)
	c.MemoryBudget = budget.Min
	c.Groups = groups
	c.SegmentBytes = 8 << 20
	c.Fsync = wal.Policy{Mode: wal.Never}
	c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
		return engine.Simple{
			Do:   func([]byte) []byte { do(g); return nil },
			Read: func([]byte) ([]byte, error) { return answer, nil },
			Save: func(io.Writer) error { return nil },
			Load: func(io.Reader) error { return nil },
		}
	}
}

// checkQueuesEmpty fails if an idle node still charges a queue, which would in time refuse everything.
func checkQueuesEmpty(t *testing.T, n *engine.Node) {
	t.Helper()
	for _, p := range rig.Parts(n).Checkup.Memory().Parts {
		if p.Used != 0 && p.Name != "cache" || p.Used > p.Budget {
			t.Errorf("node %d is idle, but %q holds %d of %d bytes", rig.ID(n), p.Name, p.Used, p.Budget)
		}
	}
}

// TestHungGroupLeavesMemoryForOthers fills every queue of a group whose state machines hang. Its callers must get "busy",
// and another group must keep working on what is left.
func TestHungGroupLeavesMemoryForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung, resume := context.WithCancel(t.Context())
		defer resume()
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
			smallBudget(c, 4, func(g wire.GroupID) {
				if g == 2 {
					<-hung.Done()
				}
			})
		})
		time.Sleep(10 * time.Second)
		n, value := c.LeaderOf(2), make([]byte, 300<<10)
		var busy atomic.Int32
		for range 100 {
			go func() {
				if _, err := n.Group(2).Propose(hung, value); errors.Is(err, engine.ErrBusy) {
					busy.Add(1)
				}
			}()
			time.Sleep(time.Millisecond)
		}
		if used := rig.Parts(n).Checkup.Memory().Used; busy.Load() < 50 || used < 4<<20 || used > 16<<20 {
			t.Errorf("%d of 100 writes were refused, and the leader holds %d bytes", busy.Load(), used)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for range 20 {
			if _, err := n.Group(3).Do(ctx, value); err != nil {
				t.Fatalf("another group: %v", err)
			}
		}
		resume()
		if _, err := n.Group(2).Do(ctx, value); err != nil {
			t.Fatalf("after the hang: %v", err)
		}
		time.Sleep(10 * time.Second)
		for _, n := range append(c.Followers(n), n) {
			checkQueuesEmpty(t, n)
		}
	})
}

// TestIdleGroupsShareTheCache lets each of many groups handle one large command and one large answer. None may keep
// memory for them beyond the budget.
func TestIdleGroupsShareTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := rig.NewCluster(t, 1, false, func(c *engine.Config) {
			smallBudget(c, 32, func(wire.GroupID) { time.Sleep(time.Millisecond) }) // the group quiesces meanwhile
		}).Leader()
		for _, g := range rig.Groups(n) {
			if _, err := g.Read(t.Context(), nil); err != nil {
				t.Fatal(err)
			}
			if _, err := g.Do(t.Context(), make([]byte, 500<<10)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		checkQueuesEmpty(t, n)
		var inMemory int64
		for _, g := range rig.Groups(n) {
			inMemory += rig.Stages(g).Loop.Status().LogBytes - rig.Stages(g).Loop.Status().EvictedBytes
		}
		if inMemory > rig.Parts(n).Checkup.Budget.Cache.Share() {
			t.Errorf("the idle groups keep %d bytes of their logs in memory", inMemory)
		}
	})
}

func TestTooSmallBudgetIsRefused(t *testing.T) {
	_, err := engine.Open(engine.Config{Node: 1, Cluster: 7, Members: map[wire.NodeID]string{1: "127.0.0.1:0"},
		Dir:       t.TempDir(),
		Bootstrap: true, NewStateMachine: fake.NewTally, MemoryBudget: budget.Min - 1})
	if err == nil || !strings.Contains(err.Error(), "MemoryBudget") {
		t.Errorf("Open: %v", err)
	}
}
