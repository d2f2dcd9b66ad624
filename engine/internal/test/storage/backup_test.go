package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestBackupWaitsForSlot requests a backup at a slot that the node has not applied yet. The node must wait for that
// slot instead of sending its older state.
func TestBackupWaitsForSlot(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testBackupWaitsForSlot)
}

func testBackupWaitsForSlot(t *testing.T, store func(*engine.Config)) {
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, func(c *engine.Config) { store(c); c.Mode = mode })
			c.Commit("a")
			at, n := c.Equal(1).Applied+10, c.DialNode(2)
			answer := make(chan error, 1)
			go func() {
				b, err := rig.AskBackup(t, n, 1, at)
				if err == nil && b.Slot < at {
					err = fmt.Errorf("asked for slot %d, got slot %d", at, b.Slot)
				}
				answer <- err
			}()
			testcluster.Eventually(t, "the request has arrived",
				func() bool { return rig.Parts(c.Nodes[2]).Server.BackupsWaiting() > 0 || len(answer) > 0 })
			for range 10 {
				c.Commit("b")
			}
			if err := <-answer; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestBackupFromJoinedNode checks that a backup taken from a read replica lists the cluster's initial members, although
// the replica joined later. A restore keeps the quorum settings only if its members match that list.
func TestBackupFromJoinedNode(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("a")
	c.Must(c.Join(4, paxos.Change{ReadReplica: true}))
	c.Members = rig.ConfigOf(c.Nodes[4]).Members
	b, err := rig.AskBackup(t, c.DialNode(4), 1, 1)
	if err != nil || fmt.Sprint(b.Founders) != "[1 2 3]" {
		t.Errorf("initial members %v, error %v", b.Founders, err)
	}
}

// TestBackupOfDamagedSnapshot checks that a node does not fall back to an older snapshot if its newest one is damaged.
func TestBackupOfDamagedSnapshot(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	n := c.DialNode(1)
	var newest engine.Backup
	for range 2 {
		c.Propose("a")
		var err error
		if newest, err = rig.AskBackup(t, n, 1, c.Equal(1).Applied); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Truncate(filepath.Join(c.Dir, "1", "snap", snapshot.Name(1, newest.Slot)), 10); err != nil {
		t.Fatal(err)
	}
	if b, err := rig.AskBackup(t, n, 1, newest.Slot); err == nil && b.Slot < newest.Slot {
		t.Errorf("asked for slot %d, got slot %d", newest.Slot, b.Slot)
	}
}

// TestBackupRequestsAreBounded checks the limits on waiting requests per connection and per node, and that a request
// stops counting when its connection ends.
func TestBackupRequestsAreBounded(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	c.Propose("a")
	const never = 1 << 40
	waiting := func(want int) {
		t.Helper()
		testcluster.Eventually(t, fmt.Sprint(want, " requests wait"),
			func() bool { return rig.Parts(c.Nodes[1]).Server.BackupsWaiting() == want })
	}
	busy := func(n *client.Node) {
		t.Helper()
		if _, err := rig.AskBackup(t, n, 1, never); !errors.Is(err, client.ErrBusy) {
			t.Fatalf("a request beyond the limit: %v", err)
		}
	}
	var conns []*client.Node
	for i := range server.BackupOpensMax {
		n := c.DialNode(1)
		conns = append(conns, n)
		go rig.AskBackup(t, n, 1, never)
		waiting(i + 1)
		busy(n)
	}
	last := c.DialNode(1)
	busy(last)
	for _, n := range conns {
		n.Close()
	}
	waiting(0)
	if _, err := rig.AskBackup(t, last, 1, 1); err != nil {
		t.Error(err)
	}
}
