package main

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// checkStore upgrades a cluster of the key-value store.
func checkStore(t *testing.T, dir string) {
	c := load(t, dir)
	if c.Flags != nil {
		args := []string{"wal", "verify"}
		for _, id := range c.Nodes {
			args = append(args, c.dirOf(id))
		}
		paxbench(t, args...)
	}
	c.upgrade(c.verifyStore, c.useStore)
}

// checkBackup restores a backup as a cluster of one node.
func checkBackup(t *testing.T, file string) {
	dir := t.TempDir() // before load, so that it is removed after the node has stopped
	c := load(t, filepath.Dir(file))
	c.dir = dir
	c.facts = facts{Flags: c.Flags, Initial: 1, Nodes: []wire.NodeID{1}, Voters: []wire.NodeID{1}, State: *c.Backup}
	c.addrs = map[wire.NodeID]string{1: c.addrs[1]}
	c.restored = true
	paxbench(t, "restore", "--verify", file)
	paxbench(t, "restore", file, "--to", c.dirOf(1), "--node", "1")
	c.upgrade(c.verifyStore, c.useStore)
}

// checkTyped upgrades the typed service.
func checkTyped(t *testing.T, dir string) {
	c := load(t, dir)
	verify := func() {
		for id, n := range c.nodes {
			if got, err := stock.Read(c.ctx, n.Group(1), struct{}{}); err != nil || !maps.Equal(got, c.Stock) {
				t.Fatalf("node %d has %v (%v), want %v", id, got, err, c.Stock)
			}
		}
	}
	c.upgrade(verify, func() {
		c.Stock["item 1"] += 5
		count, err := deliver.Do(c.ctx, c.anyReplica().Group(1), delivery{Item: "item 1", Count: 5})
		if err != nil || count != c.Stock["item 1"] {
			t.Fatalf("a delivery returns %d (%v), want %d", count, err, c.Stock["item 1"])
		}
	})
}

// replicaQuery returns a function that queries n's own replicas.
func (c *stored) replicaQuery(n *engine.Node) func(wire.GroupID, []byte) ([]byte, error) {
	return func(g wire.GroupID, req []byte) ([]byte, error) {
		if err := n.Group(g).ReadBarrier(c.ctx); err != nil {
			return nil, err
		}
		return n.Group(g).QueryStale(c.ctx, req)
	}
}

// verifyStore checks that every running replica has c.State, and that their hashes agree.
func (c *stored) verifyStore() {
	t := c.t
	t.Helper()
	if len(c.State.Rows) == 0 {
		t.Fatal("the sample has no keys")
	}
	for id, n := range c.replicas() {
		query := c.replicaQuery(n)
		rows, err := readRows(c.groups(), query)
		check(t, err)
		c.compareRows(id, rows, func(key string) bool { return c.isDoomed(key) && isGone(rows[key]) })
		var expiring uint64
		for g := range wire.GroupID(c.groups()) {
			answer, err := query(g+1, kv.AppendQueryStats(nil))
			check(t, err)
			stats, err := kv.DecodeStats(answer)
			check(t, err)
			expiring += stats.Expiring
		}
		if expiring != c.State.Expiring {
			t.Errorf("node %d has %d keys with a time to live, want %d", id, expiring, c.State.Expiring)
		}
		hashes, err := readHashes(c.groups(), query)
		check(t, err)
		if c.State.Hashes != nil && !slices.Equal(hashes, c.State.Hashes) {
			t.Errorf("node %d has the hashes %x, want %x", id, hashes, c.State.Hashes)
		}
	}
	for g := range wire.GroupID(c.groups()) {
		c.awaitCommonHash(g + 1)
	}
}

// awaitCommonHash waits until all replicas of a group have shown one and the same hash. Each tick of the store's clock
// changes it, so they need not show it at the same moment.
func (c *stored) awaitCommonHash(g wire.GroupID) {
	c.t.Helper()
	shownBy := map[uint64]map[wire.NodeID]bool{}
	replicas := c.replicas()
	testcluster.Eventually(c.t, "the replicas have the same hash", func() bool {
		for id, n := range replicas {
			hashes, err := readHashes(1, func(_ wire.GroupID, req []byte) ([]byte, error) {
				return n.Group(g).QueryStale(c.ctx, req)
			})
			check(c.t, err)
			hash := hashes[0]
			if shownBy[hash] == nil {
				shownBy[hash] = map[wire.NodeID]bool{}
			}
			shownBy[hash][id] = true
			if len(shownBy[hash]) == len(replicas) {
				return true
			}
		}
		return false
	})
}

// compareRows reports each key that differs from c.State, unless it may.
func (c *stored) compareRows(id wire.NodeID, rows map[string]string, mayDiffer func(key string) bool) {
	c.t.Helper()
	all := maps.Clone(rows)
	maps.Copy(all, c.State.Rows)
	for key := range all {
		renumbered := c.restored && isDeleted(rows[key]) && isDeleted(c.State.Rows[key])
		if rows[key] != c.State.Rows[key] && !renumbered && !mayDiffer(key) {
			c.t.Errorf("node %d, key %s: got {%s}, want {%s}", id, key, rows[key], c.State.Rows[key])
		}
	}
}

func (c *stored) isDoomed(quotedKey string) bool {
	return c.Doomed != "" && strings.HasPrefix(quotedKey[1:], c.Doomed)
}

func isDeleted(row string) bool { return strings.HasSuffix(row, ": "+deleted) }

func isGone(row string) bool { return row == "" || isDeleted(row) }

// useStore uses today's features, repeats the requests of the release's clients, and adds its writes to c.State.
func (c *stored) useStore() {
	t := c.t
	node := c.anyReplica()
	store := kvclient.Local(node)
	defer store.Close()
	if c.Session != 0 {
		c.repeatSessionCommand()
	}
	if c.State.Once {
		if _, err := store.Once(onceID).Put(c.ctx, onceKey, []byte(onceValue)); err != nil {
			t.Errorf("repeating a write of the release: %v", err) // executing it again would change its row
		}
	}
	for range 2 {
		if sum, err := store.Once("a new idempotency key").Add(c.ctx, "new/sum", 3); sum != 3 || err != nil {
			t.Fatalf("a write with an idempotency key returns %d, %v", sum, err)
		}
	}
	lock, err := store.Lock(c.ctx, "new/lock", time.Minute)
	check(t, err)
	check(t, lock.Unlock(c.ctx))
	if c.Doomed != "" {
		_, err = store.DeletePrefix(c.ctx, c.Doomed)
		check(t, err)
		_, err = store.Compact(c.ctx)
		check(t, err)
	}

	rows, err := readRows(c.groups(), c.replicaQuery(node))
	check(t, err)
	c.compareRows(node.Group(1).Status().Node, rows, func(key string) bool {
		old, existed := c.State.Rows[key]
		plain, _ := strconv.Unquote(key)
		added := !existed && (strings.HasPrefix(plain, "new/") || strings.HasPrefix(plain, "\xff\xff"))
		purged := c.Doomed != "" && rows[key] == "" && (c.isDoomed(key) || isGone(old))
		return added || purged
	})
	for key := range rows {
		if c.isDoomed(key) {
			t.Errorf("the key %s has outlived the cleanup", key)
		}
	}
	c.State.Rows = rows
	c.State.Hashes = nil
}

// repeatSessionCommand checks that the stored session answers a retry with its first reply.
func (c *stored) repeatSessionCommand() {
	body := wire.AppendCommand(nil, sessionCommand)
	block := append(wire.AppendBlockHeader(nil, c.Session, 1, 1, 1, len(body)), body...)
	var reply wire.Reply
	testcluster.Eventually(c.t, "a node answers the session", func() bool {
		for _, n := range c.nodes {
			done := make(chan wire.Reply, 1)
			complete := engine.CompletionFunc(func(r *engine.Result) { done <- r.Reply })
			if n.Group(1).ProposeBlock(wire.GetCopy(block), complete) == nil {
				if reply = <-done; reply.Status == wire.StatusOK {
					return true
				}
			}
		}
		return false
	})
	if reply.Slot != c.SessionSlot {
		c.t.Errorf("the session's command was executed in slot %d, and now in slot %d", c.SessionSlot, reply.Slot)
	}
}
