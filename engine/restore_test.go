package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/internal/adminapi/newdir"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// savedBackup holds the arguments of PlanRestore.
type savedBackup struct {
	groups []Backup
	files  []string
}

// backUp executes cmd, and then downloads a backup of all groups from the node that acknowledged it.
func (c *cluster) backUp(cmd string) (saved savedBackup) {
	c.T.Helper()
	from := c.commit(cmd)
	at := from.Group(1).Status().Applied
	n, dir := c.dialNode(from.c.Node), c.T.TempDir()
	for g := range wire.GroupID(from.c.Groups) {
		b, err := askBackup(c.T, n, g+1, at)
		file := ""
		at = 0 // only group 1 must reach that slot; the other groups may be empty
		if err == nil && b.Size > 0 {
			var p []byte
			file = filepath.Join(dir, snapshot.Name(b.Group, b.Slot))
			p, err = n.Admin(c.T.Context(), "backup next")
			err = errors.Join(err, os.WriteFile(file, p, 0o600))
		}
		if err != nil {
			c.T.Fatal(err)
		}
		saved.groups, saved.files = append(saved.groups, b), append(saved.files, file)
	}
	return saved
}

func (c *cluster) dirOf(id wire.NodeID) string { return filepath.Join(c.Dir, fmt.Sprint(id)) }

// restore replaces the directories of stopped nodes with the backup.
func (c *cluster) restore(b savedBackup, ids ...wire.NodeID) {
	c.T.Helper()
	for _, id := range ids {
		p, err := PlanRestore(RefoundConfig{Dir: c.dirOf(id), Node: id, Members: c.Members}, b.groups, b.files)
		if err != nil {
			c.T.Fatal(err)
		}
		if err := errors.Join(os.RemoveAll(c.dirOf(id)), p.Write(), p.Close()); err != nil {
			c.T.Fatal(err)
		}
	}
}

// waitConfirmed waits until every running node, except auxiliary ones, knows that the cluster UUID is confirmed.
func (c *cluster) waitConfirmed() {
	c.T.Helper()
	for _, n := range c.Nodes {
		eventually(c.T, "the cluster UUID is confirmed",
			func() bool { return n.c.auxiliary() || n.admission.Registry().Own().Flags&transport.Closed != 0 })
	}
}

func (c *cluster) stopAll() {
	for id := range c.Nodes {
		c.Stop(id)
	}
}

func (c *cluster) startAll() {
	c.T.Helper()
	for id := range c.Members {
		c.Start(id)
	}
}

// TestRestoreOnEveryNode checks that nodes restored from one backup form a cluster with their old settings. It must
// have the backup's state, but not the later writes.
func TestRestoreOnEveryNode(t *testing.T) {
	testlong.Slow(t)
	for name, config := range map[string]func(*Config){
		"disk":      onDisk(new(atomic.Int64)),
		"groups":    func(c *Config) { c.Groups, c.GroupsFixed = 3, true },
		"basic":     func(c *Config) { c.Mode = paxos.ModeBasic },
		"fast":      func(c *Config) { c.Mode = paxos.ModeFast },
		"quorums":   func(c *Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 1} },
		"auxiliary": func(c *Config) { c.Auxiliary = []wire.NodeID{3} },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, true, config)
			b := c.backUp("before")
			c.commit("after")
			c.stopAll()
			c.restore(b, 1, 2, 3)
			for range 2 {
				c.startAll()
				g := c.commit("new").Group(1)
				for cmd, want := range map[string]bool{"before": true, "after": false, "new": true} {
					if n, err := g.QueryStale(t.Context(), []byte(cmd)); err != nil || (string(n) != "0") != want {
						t.Errorf("%q was executed %s times, %v", cmd, n, err)
					}
				}
				c.waitConfirmed()
				c.stopAll()
			}
		})
	}
}

// TestRestoredMemberLosesVotes restores a cluster from a backup, and later empties one member's directory or restores
// it a second time. That member must recover before it votes. The test also checks that the old cluster's sessions have
// ended.
func TestRestoredMemberLosesVotes(t *testing.T) { forBothStores(t, testRestoredMemberLosesVotes) }

func testRestoredMemberLosesVotes(t *testing.T, store func(*Config)) {
	c := newCluster(t, 3, true, store)
	old := c.openSession()
	b := c.backUp("a")
	c.stopAll()
	c.restore(b, 1, 2, 3)
	c.config = func(c *Config) { store(c); c.Unattended = true }
	c.startAll()
	eventually(t, "a session of the old cluster has ended", func() bool {
		return proposeBlock(t, c.leader().Group(1), old, 1, 1, "b").Status == wire.StatusSessionGone
	})
	for _, lose := range []func(){func() { c.restore(b, 3) }, func() { os.RemoveAll(c.dirOf(3)) }} {
		c.propose("c")
		c.waitConfirmed()
		c.Stop(3)
		lose()
		c.Start(3)
		eventually(t, "node 3 has recovered", func() bool { return c.Nodes[3].Group(1).Metrics().Heals == 1 })
		c.equal(1)
	}
}

// TestRestoredNodesRefuseOthers checks that a restored node exchanges no frames with a node that still has the old
// data, was restored from another backup, or is empty. The nodes would otherwise execute the same commands on different
// states.
func TestRestoredNodesRefuseOthers(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testRestoredNodesRefuseOthers)
}

func testRestoredNodesRefuseOthers(t *testing.T, store func(*Config)) {
	for _, other := range []string{"old data", "another backup", "nothing"} {
		t.Run(other, func(t *testing.T) {
			c := newCluster(t, 3, true, store)
			first, second := c.backUp("a"), c.backUp("b")
			c.stopAll()
			c.restore(first, 1)
			switch other {
			case "another backup":
				c.restore(second, 2, 3)
			case "nothing":
				if err := errors.Join(os.RemoveAll(c.dirOf(2)), os.RemoveAll(c.dirOf(3))); err != nil {
					t.Fatal(err)
				}
			}
			c.config = func(c *Config) { store(c); c.Unattended = true }
			c.startAll()
			eventually(t, "the restored node refuses both peers",
				func() bool { return len(c.Nodes[1].admission.Registry().Mismatches()) == 2 })
			if other == "nothing" {
				eventually(t, "the health reports show which node is not restored", func() bool {
					own := c.Nodes[1].checkup.Report().Links[0].Origin
					return own != "" && own != health.NoOrigin && c.Nodes[2].checkup.Report().Links[0].Origin == health.NoOrigin
				})
			}
			for id, n := range c.Nodes {
				if (id == 1 || other != "old data") && n.admission.Registry().Own().Flags&transport.Empty == 0 {
					t.Errorf("node %d has voted", id)
				}
			}
			if n := c.Nodes[1].tcp.Stats().Connects; n > 0 {
				t.Errorf("the restored node has %d connections", n)
			}
		})
	}
}

// TestUnfinishedDirectory checks that a directory left by an interrupted Refounding.Write is refused, both by Open in
// every start mode and by PlanRefounding.
func TestUnfinishedDirectory(t *testing.T) {
	dir := t.TempDir()
	stage, err := newdir.Begin(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer stage.Close()
	_, err = PlanRefounding(RefoundConfig{From: []string{dir}})
	errs := []error{err}
	for _, c := range []Config{{}, {Bootstrap: true}, {Bootstrap: true, Unattended: true}} {
		c.Node, c.Cluster, c.Dir, c.NewStateMachine = 1, 77, dir, newTally
		c.Members = map[wire.NodeID]string{1: "127.0.0.1:0"}
		n, err := Open(c)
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
