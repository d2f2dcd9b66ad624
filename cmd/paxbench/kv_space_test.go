package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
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
	testutil.Long(t)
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
