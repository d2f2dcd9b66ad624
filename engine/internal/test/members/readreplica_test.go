package members

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReadReplica checks that a read replica catches up and answers stale reads, but never leads or counts toward a
// quorum until it is promoted.
func TestReadReplica(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testReadReplica)
}

func testReadReplica(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 2, true, func(cfg *engine.Config) { store(cfg); cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 })
	for i := range 40 { // enough data that the replica needs a snapshot
		c.Propose(fmt.Sprint(i, strings.Repeat("x", 400)))
	}
	if err := c.Join(4, paxos.Change{ReadReplica: true}); err != nil {
		t.Fatal(err)
	}
	replica := c.Nodes[4].Group(1)
	reads := func(command string) {
		t.Helper()
		testcluster.Eventually(t, "the read replica has "+command, func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			p, err := replica.QueryStale(ctx, []byte(command))
			return err == nil && string(p) == "1"
		})
	}
	c.Propose("a")
	reads("a")
	if s := replica.Status(); s.Role != "replica" || !s.ReadReplica || s.Needed != 2 {
		t.Errorf("status %+v", s)
	}
	var other *engine.NotLeaderError
	if _, err := replica.Query(t.Context(), []byte("a")); !errors.As(err, &other) || other.Leader != rig.ID(c.Leader()) {
		t.Errorf("a linearizable read at the read replica: %v", err)
	}
	if err := c.Leader().Group(1).Transfer(t.Context(), 4); !errors.Is(err, engine.ErrTransfer) ||
		!strings.Contains(err.Error(), "promote") {
		t.Errorf("leadership transfer to the read replica: %v", err)
	}

	// A node that restarts from a snapshot must still know the read replica.
	for i := range 40 {
		c.Propose(fmt.Sprint("again", i, strings.Repeat("x", 400)))
	}
	c.Trimmed(40)
	c.Stop(1)
	c.Start(1)
	testcluster.Eventually(t, "node 1 knows the read replica", func() bool {
		m := c.Nodes[1].Group(1).Members()
		return m[0].ReadReplicas[4] != "" && len(m[0].Members) == 2
	})

	// With one of the two voters down, nothing may be chosen.
	gone := rig.ID(c.Followers(c.Leader())[0])
	if gone == 4 {
		gone = 3 - rig.ID(c.Leader())
	}
	c.Stop(gone)
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		if _, err := n.Group(1).Propose(ctx, []byte("alone")); err == nil {
			t.Errorf("node %d and the read replica have chosen something", rig.ID(n))
		}
		cancel()
	}
	testcluster.Eventually(t, "the read replica knows that there is no leader", func() bool {
		return replica.Status().Leader == 0
	})
	reads("a")
	c.Start(gone)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := c.Leader().Group(1).Do(ctx, []byte("b")); err != nil { // exactly once, even if the leader changes again
		t.Fatal(err)
	}
	reads("b")

	// After promotion, the replica's vote counts.
	if err := c.Change(paxos.Change{Promote: 4}); err != nil {
		t.Fatal(err)
	}
	c.Propose("c")
	c.Stop(gone)
	c.Propose("without a founder")
}
