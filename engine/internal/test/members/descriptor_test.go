package members

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// differences returns the label of each settings_mismatch gauge that is set on n.
func differences(n *engine.Node) (all string) {
	for _, m := range n.Measurements() {
		if m.Name == "settings_mismatch" && m.Value == 1 {
			all += m.LabelValue + "\n"
		}
	}
	return all
}

// TestWrongSettingIsRefused starts one initial member with a wrong setting. If the others counted its votes, writes
// could be lost. That node and its peers must reject each other with a message that names both values. Restarting the
// node with the right setting must be enough to repair it.
func TestWrongSettingIsRefused(t *testing.T) {
	testutil.Slow(t)
	for _, test := range []struct {
		setting, wrong, right string
		edit                  func(*engine.Config)
	}{
		{"quorums", "p1=3,p2=1", "majority", func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} }},
		{"quorums", "p1=1,p2=3", "majority", func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 1, Accept: 3} }},
		{"mode", "fast", "multi", func(c *engine.Config) { c.Mode = paxos.ModeFast }},
		{"auxiliary nodes", "3", "none", func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} }},
		{"groups", "2", "1", func(c *engine.Config) { c.Groups, c.GroupsFixed = 2, true }},
		{"lease", "1h0m0s", "0s", func(c *engine.Config) { c.Lease = time.Hour }},
		{"learners", "all", "one", func(c *engine.Config) { c.Learn = paxos.LearnAll }},
		{"state machine", "other", "tally", func(c *engine.Config) { c.StateMachineName = "other" }},
		{"state machine", `""`, "tally", func(c *engine.Config) { c.StateMachineName = "" }},
		{"initial members", "1,3", "1,2,3", func(c *engine.Config) {
			c.Members = map[wire.NodeID]string{1: c.Members[1], 3: c.Members[3]}
		}},
	} {
		t.Run(test.setting+" "+test.wrong, func(t *testing.T) {
			mistaken := true
			c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
				if c.StateMachineName = "tally"; c.Node == 3 && mistaken {
					test.edit(c)
				}
			})
			testcluster.Eventually(t, "both sides report the difference", func() bool {
				const format = "node %d has %s %s, but node %d has %s"
				s := rig.Parts(c.Nodes[1]).TCP.Stats()
				return s.Rejected[transport.RejectSettings] > 0 &&
					strings.Contains(differences(c.Nodes[1]),
						fmt.Sprintf(format, 3, test.setting, test.wrong, 1, test.right)) &&
					strings.Contains(differences(c.Nodes[3]), fmt.Sprintf(format, 1, test.setting, test.right, 3, test.wrong))
			})
			if s := rig.Parts(c.Nodes[3]).TCP.Stats(); s.Connects != 0 || s.FramesReceived != 0 {
				t.Errorf("node 3 was connected: %+v", s)
			}
			c.Stop(3)
			c.Propose("a")
			mistaken = false
			c.Start(3)
			c.Propose("b")
			c.Equal(1)
			testcluster.Eventually(t, "the report ends", func() bool { return differences(c.Nodes[1]) == "" })
		})
	}
}

// TestSettingsAreKept checks that a node that has voted refuses to restart with different cluster settings, because
// they would change the meaning of its votes. It must still accept an equivalent way of writing the same quorum sizes,
// and a new lease duration.
func TestSettingsAreKept(t *testing.T) {
	testutil.Slow(t)
	edit := func(*engine.Config) {}
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.StateMachineName = "tally"; edit(c) })
	c.Propose("a")
	c.Equal(1)
	c.Stop(3)
	for want, wrong := range map[string]func(*engine.Config){
		"quorums majority on disk, but is started with p1=3,p2=1": func(c *engine.Config) {
			c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1}
		},
		"state machine tally on disk, but is started with other": func(c *engine.Config) { c.StateMachineName = "other" },
	} {
		edit = wrong
		if _, err := c.Open(3, false, nil); !errors.As(err, new(*wal.IdentityError)) || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	edit = func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 2, Accept: 2} }
	c.Start(3)
	c.Propose("b")
	c.Equal(1)

	const lease = 200 * time.Millisecond
	c.Close()
	edit = func(c *engine.Config) { c.Lease = lease }
	for id := range c.Members {
		c.Start(id)
	}
	c.Propose("c")
	c.Equal(1)
	c.Stop(3)
	edit = func(*engine.Config) {}
	began := time.Now()
	if c.Start(3); time.Since(began) < lease {
		t.Error("the node started without a lease while one that it had granted could still be valid")
	}
}

// TestJoinNeedsTheSameName adds a node with a name to a cluster without one. It would run another program on the same log,
// so it must be refused until it is started without the name. A rolling restart must still be able to name the cluster.
func TestJoinNeedsTheSameName(t *testing.T) {
	names := map[wire.NodeID]string{2: "kv"}
	ln := testcluster.Listen(t)
	add := paxos.Change{Add: wire.Member{Node: 2, Addr: ln.Addr().String()}}
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) {
		c.StateMachineName = names[c.Node]
		if c.Node == 2 {
			c.Join = true
			c.Members = map[wire.NodeID]string{1: c.Members[1], 2: add.Add.Addr}
		}
	})
	c.Propose("a")
	if _, err := c.Open(2, true, ln); err != nil {
		t.Fatal(err)
	}
	g := c.Nodes[1].Group(1)
	testcluster.Eventually(t, "the change is refused", func() bool {
		err := g.ChangeMembers(t.Context(), add)
		if err == nil {
			t.Fatal("the node was added")
		}
		return strings.Contains(err.Error(), `node 2 has state machine kv, but node 1 has ""`)
	})
	c.Stop(2)
	names[2] = ""
	c.Start(2)
	testcluster.Eventually(t, "the node is added", func() bool {
		_ = g.ChangeMembers(t.Context(), add) // the member count shows whether the change worked
		return len(g.Members()[0].Members) == 2
	})
	for _, id := range []wire.NodeID{2, 1} {
		c.Propose("b")
		c.Stop(id)
		names[id] = "tally"
		c.Start(id)
	}
	c.Propose("c")
	c.Equal(1)
}

// TestExplicitMajorityGrows configures quorums of two in a cluster of three, and then adds a fourth node. The quorums
// must grow to remain a majority. Otherwise two of the four nodes could choose a value that the other two never see.
func TestExplicitMajorityGrows(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		if c.Node == 1 {
			c.Quorums = paxos.Quorums{Prepare: 2, Accept: 2}
		}
	})
	c.Grow(4)
	c.Propose("a")
	c.Equal(1)
	if s := c.Nodes[1].Group(1).Status(); s.Needed != 3 {
		t.Errorf("node 1 needs %d of 4 nodes", s.Needed)
	}
}

// TestAddRefusesOtherSettings checks that a node with a wrong setting cannot be added, and that the error names the
// setting. Once the setting is corrected, the node must join and learn from its peers who the initial members were.
func TestAddRefusesOtherSettings(t *testing.T) {
	ln, groups := testcluster.Listen(t), 2
	add := paxos.Change{Add: wire.Member{Node: 2, Addr: ln.Addr().String()}}
	c := rig.NewCluster(t, 1, true, func(c *engine.Config) {
		if c.Node == 2 {
			c.Join, c.Groups, c.GroupsFixed = true, groups, true
			c.Members = map[wire.NodeID]string{1: c.Members[1], 2: add.Add.Addr}
		}
	})
	c.Propose("a")
	if _, err := c.Open(2, true, ln); err != nil {
		t.Fatal(err)
	}
	g := c.Nodes[1].Group(1)
	testcluster.Eventually(t, "the change is refused", func() bool {
		err := g.ChangeMembers(context.Background(), add)
		if err == nil {
			t.Fatal("the node was added")
		}
		return errors.Is(err, engine.ErrMembers) && strings.Contains(err.Error(), "node 2 has groups 2, but node 1 has 1")
	})
	c.Stop(2)
	groups = 1
	c.Start(2)
	testcluster.Eventually(t, "the node is added", func() bool {
		// Ignore the error, because the member count shows whether the change worked.
		_ = g.ChangeMembers(context.Background(), add)
		return len(g.Members()[0].Members) == 2
	})
	if p, _ := os.ReadFile(filepath.Join(c.Dir, "2", "descriptor")); !strings.Contains(string(p), "initial_members 1\n") {
		t.Errorf("node 2 has stored\n%s", p)
	}
}

// TestEarlySessionsOfTwoClusters checks that two clusters hand out different session IDs even before they have a
// cluster UUID. The test keeps one initial member down, so that no UUID is chosen. If the IDs were equal, a client left
// over from the first cluster would share a session with a client of the second.
func TestEarlySessionsOfTwoClusters(t *testing.T) {
	given := map[wire.SessionID]bool{}
	for range 2 {
		missing := testcluster.Listen(t)
		missing.Close()
		c := rig.NewCluster(t, 2, true, func(c *engine.Config) {
			c.Groups, c.Members = 2, map[wire.NodeID]string{1: c.Members[1], 2: c.Members[2], 3: missing.Addr().String()}
		})
		for g := wire.GroupID(1); g <= 2; g++ {
			var o rig.Outcome
			testcluster.Eventually(t, "a session", func() bool {
				o = rig.ProposeBlock(t, c.LeaderOf(g).Group(g), 0, 0, 0)
				return o.Status == wire.StatusOK
			})
			if given[o.Session] || o.Session == wire.NewSessionID(o.Slot, int(o.Index)) {
				t.Errorf("group %d: session %x depends only on its place in the log", g, uint64(o.Session))
			}
			given[o.Session] = true
			c.Equal(g)
		}
		c.Close()
	}
}

// A transport without a handshake must not let a node with other settings take part. A follower that learns values by
// itself, beside a leader that relies on its lease, would make lease reads stale.
func TestWrongSettingWithoutHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		learn := paxos.LearnAll
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
			if c.Node == 3 {
				c.Learn = learn
			}
		})
		time.Sleep(time.Second)
		c.Propose("a")
		time.Sleep(time.Second)
		if got := differences(c.Nodes[1]); !strings.Contains(got, "node 3 has learners all, but node 1 has one") {
			t.Errorf("node 1 reports %q", got)
		}
		if s := c.Nodes[3].Group(1).Status(); s.Commands != 0 {
			t.Errorf("node 3 has executed %d commands", s.Commands)
		}
		c.Stop(3)
		learn = paxos.LearnOne
		c.Start(3)
		c.Equal(1)
	})
}

// A node that restarts with a shorter lease must wait for the leases that it has granted, whatever its transport is.
func TestShorterLeaseWithoutHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lease time.Duration
		c := rig.NewCluster(t, 3, false, func(c *engine.Config) { c.Lease = lease })
		for _, next := range []time.Duration{2 * time.Second, time.Second, 0} {
			c.Propose("a")
			c.StopAll()
			began, old := time.Now(), lease
			lease = next
			if c.Start(1); next < old && time.Since(began) < old {
				t.Errorf("the lease went from %v to %v, and the node started after %v", old, next, time.Since(began))
			}
			c.Start(2)
			c.Start(3)
		}
	})
}
