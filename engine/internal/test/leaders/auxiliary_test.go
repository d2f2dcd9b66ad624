package leaders

import (
	"context"
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestAuxiliary checks that an auxiliary node never leads or serves clients, writes almost nothing while the main nodes
// are up, keeps the cluster available when one is down, and cannot be restarted as a main node.
func TestAuxiliary(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} })
	defer c.Close()
	for range 20 {
		c.Propose("a")
	}
	aux := c.Nodes[3].Group(1)
	testcluster.Eventually(t, "all main nodes are up and the auxiliary node has trimmed its votes", func() bool {
		c.Propose("a") // the auxiliary node discards the votes it cast at startup only after another slot is chosen
		st := aux.Status()
		return st.Trimmed >= 20 && st.LogBytes == 0 && !c.Leader().Group(1).Status().Engaged
	})
	if st := aux.Status(); st.Role != "auxiliary" || !st.Auxiliary || st.Applied != 0 || st.Commands != 0 ||
		st.LogBytes != 0 {
		t.Errorf("%+v", st)
	}
	engaged := func() (n uint64) {
		for _, node := range c.Nodes {
			n += node.Group(1).Metrics().Engaged
		}
		return n
	}
	before, asked := aux.Metrics().WALRecords, engaged()
	for range 100 {
		c.Propose("b")
	}
	wrote := aux.Metrics().WALRecords - before
	switch { // on a busy machine, the leader may briefly consider a main node dead
	case engaged() != asked:
		t.Logf("%d records, but the auxiliary node was asked to vote", wrote)
	case wrote > 5: // tolerate a few records left over from trimming the log
		t.Errorf("%d records for 100 commands, although the auxiliary node was not asked to vote", wrote)
	}
	if _, err := aux.QueryStale(context.Background(), []byte("a")); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("a stale query: %v", err)
	}
	if _, err := aux.Propose(context.Background(), []byte("a")); !errors.Is(err, engine.ErrNotLeader) {
		t.Errorf("a proposal: %v", err)
	}
	for _, err := range aux.Subscribe(context.Background(), 1) {
		if !errors.Is(err, engine.ErrAuxiliary) {
			t.Errorf("a subscription: %v", err)
		}
	}
	for _, gone := range []wire.NodeID{1, 2} { // stop each main node in turn, so that the leader is stopped too
		c.Stop(gone)
		if got := c.Propose("c"); got == "" {
			t.Errorf("without node %d nothing is done", gone)
		}
		c.Stop(3)
		c.Start(3) // the auxiliary node's votes must survive this restart
		aux = c.Nodes[3].Group(1)
		c.Propose("d")
		c.Start(gone)
		testcluster.Eventually(t, "the main node is back, and no vote is kept", func() bool {
			return aux.Status().LogBytes == 0 && !c.Leader().Group(1).Status().Engaged
		})
	}
	c.Stop(3)
	c.Config = func(c *engine.Config) {}
	var other *wal.IdentityError
	if _, err := c.Open(3, false, nil); !errors.As(err, &other) {
		t.Errorf("as a main node: %v", err)
	}
}
