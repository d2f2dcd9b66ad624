package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/internal/server"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

func (c *cluster) dialNode(id wire.NodeID) *client.Node {
	c.T.Helper()
	n, err := client.DialNode(c.T.Context(), c.Members[id], 77, 1)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { n.Close() })
	return n
}

func askBackup(t testing.TB, n *client.Node, g wire.GroupID, at wire.Slot) (b Backup, err error) {
	text, err := n.AdminOf(t.Context(), g, fmt.Sprint("backup ", at))
	if err == nil {
		err = json.Unmarshal(text, &b)
	}
	return b, err
}

// commit proposes cmd until a node acknowledges it, and returns that node. Unlike propose, it works in every mode.
func (c *cluster) commit(cmd string) (by *Node) {
	c.T.Helper()
	eventually(c.T, "proposing "+cmd, func() bool {
		ctx, cancel := context.WithTimeout(c.T.Context(), 5*time.Second)
		defer cancel()
		for _, by = range c.Nodes {
			if _, err := by.Group(1).Propose(ctx, []byte(cmd)); err == nil {
				return true
			}
		}
		return false
	})
	return by
}

// TestBackupWaitsForSlot requests a backup at a slot that the node has not applied yet. The node must wait for that
// slot instead of sending its older state.
func TestBackupWaitsForSlot(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testBackupWaitsForSlot)
}

func testBackupWaitsForSlot(t *testing.T, store func(*Config)) {
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), func(t *testing.T) {
			c := newCluster(t, 3, true, func(c *Config) { store(c); c.Mode = mode })
			c.commit("a")
			at, n := c.equal(1).Applied+10, c.dialNode(2)
			answer := make(chan error, 1)
			go func() {
				b, err := askBackup(t, n, 1, at)
				if err == nil && b.Slot < at {
					err = fmt.Errorf("asked for slot %d, got slot %d", at, b.Slot)
				}
				answer <- err
			}()
			eventually(t, "the request has arrived",
				func() bool { return c.Nodes[2].server.BackupsWaiting() > 0 || len(answer) > 0 })
			for range 10 {
				c.commit("b")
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
	testlong.Slow(t)
	c := newCluster(t, 3, true, nil)
	c.propose("a")
	c.must(c.join(4, paxos.Change{ReadReplica: true}))
	c.Members = c.Nodes[4].c.Members
	b, err := askBackup(t, c.dialNode(4), 1, 1)
	if err != nil || fmt.Sprint(b.Founders) != "[1 2 3]" {
		t.Errorf("initial members %v, error %v", b.Founders, err)
	}
}

// TestBackupOfDamagedSnapshot checks that a node does not fall back to an older snapshot if its newest one is damaged.
func TestBackupOfDamagedSnapshot(t *testing.T) {
	c := newCluster(t, 1, true, nil)
	n := c.dialNode(1)
	var newest Backup
	for range 2 {
		c.propose("a")
		var err error
		if newest, err = askBackup(t, n, 1, c.equal(1).Applied); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Truncate(filepath.Join(c.Dir, "1", "snap", snapshot.Name(1, newest.Slot)), 10); err != nil {
		t.Fatal(err)
	}
	if b, err := askBackup(t, n, 1, newest.Slot); err == nil && b.Slot < newest.Slot {
		t.Errorf("asked for slot %d, got slot %d", newest.Slot, b.Slot)
	}
}

// TestBackupRequestsAreBounded checks the limits on waiting requests per connection and per node, and that a request
// stops counting when its connection ends.
func TestBackupRequestsAreBounded(t *testing.T) {
	c := newCluster(t, 1, true, nil)
	c.propose("a")
	const never = 1 << 40
	waiting := func(want int) {
		t.Helper()
		eventually(t, fmt.Sprint(want, " requests wait"),
			func() bool { return c.Nodes[1].server.BackupsWaiting() == want })
	}
	busy := func(n *client.Node) {
		t.Helper()
		if _, err := askBackup(t, n, 1, never); !errors.Is(err, client.ErrBusy) {
			t.Fatalf("a request beyond the limit: %v", err)
		}
	}
	var conns []*client.Node
	for i := range server.BackupOpensMax {
		n := c.dialNode(1)
		conns = append(conns, n)
		go askBackup(t, n, 1, never)
		waiting(i + 1)
		busy(n)
	}
	last := c.dialNode(1)
	busy(last)
	for _, n := range conns {
		n.Close()
	}
	waiting(0)
	if _, err := askBackup(t, last, 1, 1); err != nil {
		t.Error(err)
	}
}
