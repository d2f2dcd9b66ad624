package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// refusing returns a configuration under which the test fails if a node has stored one of the old UUIDs while it
// applies a command. A recovered log has commands after each old UUID, so even a brief return of one is noticed.
func refusing(t *testing.T, snapshotBytes int64, old []uint64) func(*engine.Config) {
	return func(c *engine.Config) {
		c.Groups, c.GroupsFixed, c.SnapshotBytes, c.RetainBytes = 2, true, snapshotBytes, 1
		c.NewStateMachine = func(g wire.GroupID) engine.StateMachine {
			return &fake.Tally{Counts: map[string]uint64{}, Gate: func() {
				// The node may be replacing the file, so an error is no evidence.
				s := rig.SavedIdentity(c.Dir)
				if i := slices.Index(old, s.UUID); i >= 0 && !t.Failed() {
					t.Errorf("node %d has the UUID of cluster %d while it applies group %d", c.Node, i+1, g)
				}
			}}
		}
	}
}

// successor stops node 1, and starts a cluster of one from its directory or its backup. It first removes the named
// files from the new directory.
func successor(c *rig.Cluster, backup bool, config func(*engine.Config), remove ...string) *rig.Cluster {
	c.T.Helper()
	ln := testcluster.Listen(c.T)
	d := &rig.Cluster{Logger: c.Logger, Config: config}
	d.Cluster = &testcluster.Cluster[*engine.Node]{T: c.T, Dir: c.T.TempDir(), Boot: d.OpenNode,
		Members: map[wire.NodeID]string{1: ln.Addr().String()}, Nodes: map[wire.NodeID]*engine.Node{}}
	c.T.Cleanup(d.Close)
	rc := engine.RefoundConfig{From: []string{c.DirOf(1)}, Dir: d.DirOf(1), Node: 1}
	plan := func() (*engine.Refounding, error) { return engine.PlanRefounding(rc) }
	if backup {
		b := c.BackUp("backup")
		plan = func() (*engine.Refounding, error) { return engine.PlanRestore(rc, b.Groups, b.Files) }
	}
	c.Stop(1)
	p, err := plan()
	if err == nil {
		err = errors.Join(p.Write(), p.Close())
	}
	for _, name := range remove {
		err = errors.Join(err, os.Remove(filepath.Join(rc.Dir, name)))
	}
	if err == nil {
		_, err = d.Open(1, false, ln)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return d
}

// useGroups executes commands in both groups once they have logged the UUID, and returns that UUID.
func useGroups(c *rig.Cluster) uint64 {
	c.T.Helper()
	for _, g := range rig.Groups(c.Nodes[1]) {
		testcluster.Eventually(c.T, "the UUID is in the log", rig.Stages(g).Applier.UUIDConfirmed)
		for i := range 30 {
			if _, err := g.Do(c.T.Context(), fmt.Append(nil, i)); err != nil {
				c.T.Fatal(err)
			}
		}
	}
	return rig.Parts(c.Nodes[1]).Admission.Registry().Own().Founding
}

// addToGroups starts node id, which knows only node 1, and waits for ready. It then adds the node to every group.
func addToGroups(c *rig.Cluster, id wire.NodeID, readReplica bool, addr string, ready func(*engine.Node) bool) {
	c.T.Helper()
	config, first := c.Config, c.Members[1]
	c.Members[id] = addr
	c.Config = func(cfg *engine.Config) {
		if config(cfg); cfg.Node == id || cfg.Node == 1 {
			cfg.Join, cfg.Members = cfg.Node == id, map[wire.NodeID]string{1: first, cfg.Node: c.Members[cfg.Node]}
		}
	}
	n, err := c.Open(id, true, nil)
	if err != nil {
		c.T.Fatal(err)
	}
	testcluster.Eventually(c.T, "the new node is ready", func() bool { return ready(n) })
	m := wire.Member{Node: id, Addr: n.Addr().String()}
	c.Members[id] = m.Addr
	for g := range wire.GroupID(2) {
		testcluster.Eventually(c.T, "the node is added", func() bool {
			leader := c.LeaderOf(g + 1).Group(g + 1)
			_ = leader.ChangeMembers(c.T.Context(), paxos.Change{Add: m, ReadReplica: readReplica}) // checked below
			return c.T.Failed() || rig.Stages(leader).Loop.Members().Newest().Last == id
		})
		if c.T.Failed() {
			c.T.FailNow()
		}
		c.Equal(g + 1)
	}
}

// TestOldUUIDsStayAway recovers a cluster twice, so that its data holds two earlier UUIDs, and then restarts it and adds
// a node. A node that took an earlier UUID, even briefly, would accept the old cluster's nodes and refuse its own.
func TestOldUUIDsStayAway(t *testing.T) {
	testutil.Long(t)
	bare := []string{datadir.IdentityFile, "descriptor"} // ba983e5 wrote neither file
	for name, c := range map[string]struct {
		snapshotBytes       int64
		backup, readReplica bool
		remove              []string
	}{
		"log":                {snapshotBytes: 1 << 30},
		"snapshot and log":   {snapshotBytes: 2 << 10},
		"read replica":       {snapshotBytes: 1 << 30, readReplica: true},
		"backup":             {snapshotBytes: 1 << 30, backup: true},
		"log of ba983e5":     {snapshotBytes: 1 << 30, remove: bare},
		"backup for ba983e5": {snapshotBytes: 1 << 30, backup: true, remove: bare},
	} {
		t.Run(name, func(t *testing.T) {
			var old []uint64
			d := rig.NewCluster(t, 1, true, refusing(t, c.snapshotBytes, nil))
			for i, snapshotBytes := range []int64{c.snapshotBytes, 1 << 30} {
				old = append(old, useGroups(d))
				d = successor(d, c.backup && i == 0, refusing(t, snapshotBytes, old), c.remove...)
			}
			now := useGroups(d)
			d.Stop(1)
			d.Start(1) // no peer has judged this start when the new node first meets the leader
			addToGroups(d, 2, c.readReplica, "127.0.0.1:0", func(*engine.Node) bool { return true })
			d.Stop(2)
			d.Start(2)
			useGroups(d)
			d.Equal(1)
			d.Equal(2)
			for id, n := range d.Nodes {
				if got := rig.Parts(n).Admission.Registry().Own().Founding; got != now || slices.Contains(old, got) {
					t.Errorf("node %d has UUID %x; want %x, which must not be one of %x", id, got, now, old)
				}
			}
		})
	}
}

// TestJoinBesideOldCluster adds a node at the address of an old member, which a survivor of the old cluster keeps
// dialing. The new node must take neither the UUID nor the settings of the survivor, although it meets that one first.
func TestJoinBesideOldCluster(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, refusing(t, 1<<30, nil))
	old := useGroups(c)
	c.Stop(2)
	d := successor(c, false, refusing(t, 1<<30, []uint64{old}))
	d.Stop(1)
	addToGroups(d, 2, false, c.Members[2], func(n *engine.Node) bool {
		// The survivor hangs up at once, but the new node keeps what it has heard from it.
		met := len(rig.Parts(n).Admission.Registry().PeersToPoll([]wire.NodeID{3}, true)) > 0
		if met {
			c.Stop(3)
			d.Start(1)
		}
		return met
	})
}
