package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/internal/test/testrelease"
	"github.com/paxbench/paxbench/wire"
)

// kvAt runs a subcommand of kv against node id, and fails the test unless it exits with code and prints want.
func kvAt(c *memberCluster, id wire.NodeID, line string, code int, want string) {
	c.t.Helper()
	got, out, errs := spawn(c.t, append(strings.Fields("kv "+line), "--targets", c.addrs[id], "--cluster-id", "7")...)
	if got != code || !strings.Contains(out+errs, want) {
		c.t.Fatalf("kv %.40s: exit %d, %q, %s; want %d, %q", line, got, out, errs, code, want)
	}
}

// rawKV sends commands and queries with package client.
type rawKV struct {
	t *testing.T
	*client.Client
}

func dialRaw(t *testing.T, addrs ...string) rawKV {
	c, err := client.Dial(t.Context(), client.Config{Cluster: 7, Addrs: addrs, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return rawKV{t, c}
}

func (c rawKV) status(cmd []byte) kv.Status {
	c.t.Helper()
	p, err := c.Do(c.t.Context(), cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	return kv.Status(p[0])
}

func (c rawKV) await(what string, ok func(kv.Stats) bool) {
	c.t.Helper()
	testcluster.Eventually(c.t, what, func() bool {
		p, _ := c.Query(c.t.Context(), kv.AppendQueryStats(nil), wire.QueryLinearizable)
		s, err := kv.DecodeStats(p)
		return err == nil && ok(s)
	})
}

// A full store must refuse only growth, and deleting and compacting must make space again. A time to live must
// survive a backup, and a purged version must not return.
func TestKVQuotaAndCompaction(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	c := founders(t, 1, 1)
	c.start(1, "--bootstrap", "--store", "disk", "--kv-quota", "100", "--kv-http", "127.0.0.1:0")
	raw := dialRaw(t, c.addrs[1])
	raw.await("the quota applies", func(s kv.Stats) bool { return s.Quota == 100 })
	kvAt(c, 1, "put a 1", exitOK, "version 1")
	kvAt(c, 1, "put b 1", exitOK, "version 1")
	kvAt(c, 1, "put c 1 --idempotency-key x", exitRuntime, "quota")
	r, err := http.NewRequest("PUT", "http://"+c.servers[1].ready.KVHTTP+"/v1/kv/c", nil)
	if err != nil {
		t.Fatal(err)
	}
	if answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r); err != nil || answer.StatusCode != 507 {
		t.Errorf("over HTTP: %v, %v", answer, err)
	}
	kvAt(c, 1, "put a 2", exitOK, "version 2")
	kvAt(c, 1, "delete a --idempotency-key y", exitOK, "version 3")
	kvAt(c, 1, "compact", exitOK, "purged: 1")
	kvAt(c, 1, "put c 1 --idempotency-key x", exitOK, "version 4")
	raw.status(kv.AppendPutIf(nil, []byte("b"), nil, kv.PutOptions{TTL: time.Second}))
	backup := filepath.Join(t.TempDir(), "backup")
	if code, _, errs := c.admin("backup", "-o", backup); code != exitOK {
		t.Fatal(errs)
	}
	c.kill(1)
	c.dirs[1] = filepath.Join(t.TempDir(), "new")
	if code, _, errs := spawn(t, "restore", backup, "--to", c.dirs[1]); code != exitOK {
		t.Fatal(errs)
	}
	c.start(1, "--kv-auto-compact")
	raw = dialRaw(t, c.addrs[1])
	raw.await("the quota is lifted, and the key expires", func(s kv.Stats) bool { return s.Quota == 0 && s.Live == 1 })
	var base uint64
	raw.await("the versions have jumped", func(s kv.Stats) bool {
		base = s.Base
		return base > 4
	})
	kvAt(c, 1, "put a 1", exitOK, fmt.Sprint("version ", base+1))
	for i := 0; i < 1024; i += 32 {
		var cmds [][]byte
		for j := range 32 {
			key := fmt.Append(nil, i+j)
			cmds = append(cmds, kv.AppendPut(nil, key, nil), kv.AppendDelete(nil, key))
		}
		raw.status(kv.AppendMulti(nil, nil, cmds, nil))
	}
	raw.await("the node compacts by itself", func(s kv.Stats) bool { return s.Deleted == 0 })
}

// A replica of this build could execute a new command that the released build refuses. With each build as the leader,
// all replicas must refuse them and keep equal hashes, and a node must be able to go back. Afterwards the commands must
// work, and the clients of both builds must honour each other's idempotency keys.
func TestKVUpgrade(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	c := &upgradeCluster{memberCluster: founders(t, 3, 3), old: testrelease.Build(t, withDescriptors),
		flags: []string{"--snapshot-bytes", "1KiB"}}
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.run(c.old, id, "--bootstrap")
	}
	addrs, k := []string{c.addrs[1], c.addrs[2], c.addrs[3]}, []byte("k")
	oldKV := func(line, want string) {
		t.Helper()
		args := append(strings.Fields("kv "+line), "--targets", strings.Join(addrs, ","), "--cluster-id", "7")
		if out := testrelease.Run(t, "", c.old, args...); !strings.Contains(out, want) {
			t.Fatalf("the released kv %s prints %q, want %q", line, out, want)
		}
	}
	agree := func() {
		t.Helper()
		testcluster.Eventually(t, "the replicas have one digest", func() bool {
			digests := map[string]bool{}
			for _, addr := range addrs {
				n, err := client.NodeConfig{Addr: addr, Cluster: 7}.Dial(t.Context())
				if err != nil {
					return false
				}
				p, _, err := n.Query(t.Context(), kv.AppendQueryDigest(nil), wire.QueryStale)
				if n.Close(); err != nil {
					return false
				}
				digests[string(p)] = true
			}
			return len(digests) == 1
		})
	}
	raw := dialRaw(t, addrs...)
	typed, err := kvclient.Dial(t.Context(), client.Config{Cluster: 7, Addrs: addrs, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer typed.Close()
	put := func(id string, want uint64) {
		t.Helper()
		if version, err := typed.Once(id).Put(t.Context(), id, []byte("1")); version != want || err != nil {
			t.Fatalf("put %s: version %d, %v; want %d", id, version, err, want)
		}
	}
	cmds := [][]byte{kv.AppendPutIf(nil, k, k, kv.PutOptions{TTL: time.Millisecond}), kv.AppendDeleteIf(nil, k, 9),
		kv.AppendCompact(nil), kv.AppendDeletePrefix(nil, k, nil), kv.AppendQuota(nil, 0),
		kv.AppendOnce(nil, "raw", time.Now(), kv.AppendPut(nil, k, k)),
		kv.AppendMulti(nil, nil, [][]byte{kv.AppendPut(nil, k, k), kv.AppendDeleteIf(nil, k, 9)}, nil)}
	oldKV("put old 1 --idempotency-key old", "version 1")
	c.swap(program, 1, "--kv-quota", "1", "--kv-auto-compact")
	c.swap(program, 2, "--store", "disk")
	for _, leader := range []string{"1", "2", "3"} {
		testcluster.Eventually(t, "node "+leader+" leads", func() bool {
			code, _, _ := c.admin("transfer", "--to", leader)
			return code == exitOK
		})
		for _, cmd := range cmds {
			if s := raw.status(cmd); s != kv.StatusMalformed {
				t.Errorf("with leader %s, %q has the status %v", leader, cmd, s)
			}
		}
		if _, err := typed.Compact(t.Context()); !errors.Is(err, engine.ErrNotUpgraded) {
			t.Errorf("with leader %s, Compact returns %v", leader, err)
		}
		put("old", 1)
		put("mixed", 1)
		for e, err := range typed.Scan(t.Context(), "m", "") {
			if e.Key != "mixed" {
				t.Errorf("with leader %s, a scan yields %v, %v", leader, e, err)
			}
		}
		agree()
	}
	testcluster.Eventually(t, "node 1 has a snapshot to go back with", func() bool {
		names, _ := filepath.Glob(filepath.Join(c.dirs[1], "snap", "*[0-9]"))
		return len(names) > 0
	})
	c.swap(c.old, 1)
	agree()
	c.swap(program, 3)
	c.swap(program, 1)
	testcluster.Eventually(t, "the level rises", func() bool { return raw.status(kv.AppendQuota(nil, 0)) != kv.StatusMalformed })
	for _, cmd := range cmds {
		if raw.status(cmd) == kv.StatusMalformed {
			t.Errorf("%q is refused after the upgrade", cmd)
		}
	}
	put("old", 1)
	put("new", 1)
	oldKV("put new 1 --idempotency-key new", "version 1")
	oldKV("delete old", "version 2")
	kvAt(c.memberCluster, 1, "compact", exitOK, "purged: 1")
	oldKV("put late 1 --idempotency-key late", "version 3")
	put("late", 3)
	oldKV("scan l", "late 3 1")
	agree()
}
