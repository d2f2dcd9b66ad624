package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testlong"
)

// TestReadReplica checks that a read replica catches up and answers stale reads, but never leads or counts toward a
// quorum until it is promoted.
func TestReadReplica(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testReadReplica)
}

func testReadReplica(t *testing.T, store func(*Config)) {
	c := newCluster(t, 2, true, func(cfg *Config) { store(cfg); cfg.SnapshotBytes, cfg.RetainBytes = 4<<10, 1 })
	for i := range 40 { // enough data that the replica needs a snapshot
		c.propose(fmt.Sprint(i, strings.Repeat("x", 400)))
	}
	if err := c.join(4, paxos.Change{ReadReplica: true}); err != nil {
		t.Fatal(err)
	}
	replica := c.Nodes[4].Group(1)
	reads := func(command string) {
		t.Helper()
		eventually(t, "the read replica has "+command, func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			p, err := replica.QueryStale(ctx, []byte(command))
			return err == nil && string(p) == "1"
		})
	}
	c.propose("a")
	reads("a")
	if s := replica.Status(); s.Role != "replica" || !s.ReadReplica || s.Needed != 2 {
		t.Errorf("status %+v", s)
	}
	var other *NotLeaderError
	if _, err := replica.Query(t.Context(), []byte("a")); !errors.As(err, &other) || other.Leader != c.leader().c.Node {
		t.Errorf("a linearizable read at the read replica: %v", err)
	}
	if err := c.leader().Group(1).Transfer(t.Context(), 4); !errors.Is(err, ErrTransfer) ||
		!strings.Contains(err.Error(), "promote") {
		t.Errorf("leadership transfer to the read replica: %v", err)
	}

	// A node that restarts from a snapshot must still know the read replica.
	for i := range 40 {
		c.propose(fmt.Sprint("again", i, strings.Repeat("x", 400)))
	}
	c.trimmed(40)
	c.Stop(1)
	c.Start(1)
	eventually(t, "node 1 knows the read replica", func() bool {
		m := c.Nodes[1].Group(1).Members()
		return m[0].ReadReplicas[4] != "" && len(m[0].Members) == 2
	})

	// With one of the two voters down, nothing may be chosen.
	gone := c.followers(c.leader())[0].c.Node
	if gone == 4 {
		gone = 3 - c.leader().c.Node
	}
	c.Stop(gone)
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		if _, err := n.Group(1).Propose(ctx, []byte("alone")); err == nil {
			t.Errorf("node %d and the read replica have chosen something", n.c.Node)
		}
		cancel()
	}
	eventually(t, "the read replica knows that there is no leader", func() bool { return replica.Status().Leader == 0 })
	reads("a")
	c.Start(gone)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := c.leader().Group(1).Do(ctx, []byte("b")); err != nil { // exactly once, even if the leader changes again
		t.Fatal(err)
	}
	reads("b")

	// After promotion, the replica's vote counts.
	if err := c.change(paxos.Change{Promote: 4}); err != nil {
		t.Fatal(err)
	}
	c.propose("c")
	c.Stop(gone)
	c.propose("without a founder")
}
