package storage

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/offline"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// waitConfirmed waits until every running node, except auxiliary ones, knows that the cluster UUID is confirmed.
func waitConfirmed(c *rig.Cluster) {
	c.T.Helper()
	for _, n := range c.Nodes {
		testcluster.Eventually(c.T, "the cluster UUID is confirmed",
			func() bool {
				return rig.Settings(rig.ConfigOf(n)).Auxiliary() || rig.Parts(n).Admission.Registry().Own().Flags&transport.Closed != 0
			})
	}
}

// TestRestoreOnEveryNode checks that nodes restored from one backup form a cluster with their old settings. It must
// have the backup's state, but not the later writes.
func TestRestoreOnEveryNode(t *testing.T) {
	testutil.Slow(t)
	for name, config := range map[string]func(*engine.Config){
		"disk":      rig.OnDisk(new(aligned.Int64)),
		"groups":    func(c *engine.Config) { c.Groups, c.GroupsFixed = 3, true },
		"basic":     func(c *engine.Config) { c.Mode = paxos.ModeBasic },
		"fast":      func(c *engine.Config) { c.Mode = paxos.ModeFast },
		"quorums":   func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} },
		"auxiliary": func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} },
	} {
		if name != "disk" && name != "groups" && !testutil.LongEnabled() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, config)
			b := c.BackUp("before")
			c.Commit("after")
			c.StopAll()
			c.Restore(b, 1, 2, 3)
			for range 2 {
				c.StartAll()
				g := c.Commit("new").Group(1)
				for cmd, want := range map[string]bool{"before": true, "after": false, "new": true} {
					if n, err := g.QueryStale(t.Context(), []byte(cmd)); err != nil || (string(n) != "0") != want {
						t.Errorf("%q was executed %s times, %v", cmd, n, err)
					}
				}
				waitConfirmed(c)
				c.StopAll()
			}
		})
	}
}

// TestRequestBeforeTheOtherRestoredNodesStart sends a command to the first restored node while it is alone. In ModeBasic the
// node accepts it. If that or the vote that the restore has written counted as a vote, the node would take its late peers for members that have lost
// their data, and refuse them for ever.
func TestRequestBeforeTheOtherRestoredNodesStart(t *testing.T) {
	basic := func(c *engine.Config) { c.Mode = paxos.ModeBasic }
	c := rig.NewCluster(t, 3, true, basic)
	b := c.BackUp("before")
	c.StopAll()
	c.Restore(b, 1, 2, 3)
	c.Config = func(c *engine.Config) { basic(c); c.Unattended = true }
	g := c.Start(1).Group(1)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := g.Propose(ctx, []byte("early")); err == nil {
		t.Error("the node has executed a command alone")
	}
	c.Start(2)
	c.Start(3)
	c.Commit("after")
}

// TestRestoredMemberLosesVotes restores a cluster from a backup, and later empties one member's directory or restores
// it a second time. That member must recover before it votes. The test also checks that the old cluster's sessions have
// ended.
func TestRestoredMemberLosesVotes(t *testing.T) { rig.ForBothStores(t, testRestoredMemberLosesVotes) }

func testRestoredMemberLosesVotes(t *testing.T, store func(*engine.Config)) {
	c := rig.NewCluster(t, 3, true, store)
	old := c.OpenSession()
	b := c.BackUp("a")
	c.StopAll()
	c.Restore(b, 1, 2, 3)
	c.Config = func(c *engine.Config) { store(c); c.Unattended = true }
	c.StartAll()
	testcluster.Eventually(t, "a session of the old cluster has ended", func() bool {
		return rig.ProposeBlock(t, c.Leader().Group(1), old, 1, 1, "b").Status == wire.StatusSessionGone
	})
	for _, lose := range []func(){func() { c.Restore(b, 3) }, func() { os.RemoveAll(c.DirOf(3)) }} {
		c.Propose("c")
		waitConfirmed(c)
		c.Stop(3)
		lose()
		c.Start(3)
		testcluster.Eventually(t, "node 3 has recovered", func() bool { return c.Nodes[3].Group(1).Metrics().Heals == 1 })
		c.Equal(1)
	}
}

// TestRestoredNodesRefuseOthers checks that a restored node exchanges no frames with a node that still has the old
// data, was restored from another backup, or is empty. The nodes would otherwise execute the same commands on different
// states.
func TestRestoredNodesRefuseOthers(t *testing.T) {
	testutil.Long(t)
	rig.ForBothStores(t, testRestoredNodesRefuseOthers)
}

func testRestoredNodesRefuseOthers(t *testing.T, store func(*engine.Config)) {
	for _, other := range []string{"old data", "another backup", "nothing"} {
		t.Run(other, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, store)
			first, second := c.BackUp("a"), c.BackUp("b")
			c.StopAll()
			c.Restore(first, 1)
			switch other {
			case "another backup":
				c.Restore(second, 2, 3)
			case "nothing":
				if err := errors.Join(os.RemoveAll(c.DirOf(2)), os.RemoveAll(c.DirOf(3))); err != nil {
					t.Fatal(err)
				}
			}
			c.Config = func(c *engine.Config) { store(c); c.Unattended = true }
			c.StartAll()
			testcluster.Eventually(t, "the restored node refuses both peers",
				func() bool { return len(rig.Parts(c.Nodes[1]).Admission.Registry().Mismatches()) == 2 })
			if other == "nothing" {
				testcluster.Eventually(t, "the health reports show which node is not restored", func() bool {
					own := rig.Parts(c.Nodes[1]).Checkup.Report().Links[0].Origin
					return own != "" && own != adminapi.NoOrigin &&
						rig.Parts(c.Nodes[2]).Checkup.Report().Links[0].Origin == adminapi.NoOrigin
				})
			}
			for id, n := range c.Nodes {
				if (id == 1 || other != "old data") && rig.Parts(n).Admission.Registry().Own().Flags&transport.Empty == 0 {
					t.Errorf("node %d has voted", id)
				}
			}
			if n := rig.Parts(c.Nodes[1]).TCP.Stats().Connects; n > 0 {
				t.Errorf("the restored node has %d connections", n)
			}
		})
	}
}

// TestUnfinishedDirectory checks that a directory left by an interrupted Refounding.Write is refused, both by Open in
// every start mode and by PlanRefounding.
func TestUnfinishedDirectory(t *testing.T) {
	dir := t.TempDir()
	stage, err := offline.BeginNewDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer stage.Close()
	_, err = engine.PlanRefounding(engine.RefoundConfig{From: []string{dir}})
	errs := []error{err}
	for _, c := range []engine.Config{{}, {Bootstrap: true}, {Bootstrap: true, Unattended: true}} {
		c.Node, c.Cluster, c.Dir, c.NewStateMachine = 1, 77, dir, fake.NewTally
		c.Members = map[wire.NodeID]string{1: "127.0.0.1:0"}
		n, err := engine.Open(c)
		if errs = append(errs, err); err == nil {
			n.Close()
		}
	}
	for i, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "did not finish") {
			t.Errorf("attempt %d: %v", i, err)
		}
	}
}
