package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// says runs a command until it exits with the given code and prints text.
func (c *memberCluster) says(code int, text string, args ...string) {
	c.t.Helper()
	testcluster.Eventually(c.t, strings.Join(args, " ")+" says "+text, func() bool {
		got, out, errs := spawn(c.t, append(args, "--cluster-id", "7", "--targets", c.addrs[1])...)
		c.t.Logf("%s: exit %d\n%s%s", args, got, out, errs)
		return got == code && strings.Contains(out+errs, text)
	})
}

// TestInit follows a cluster from its first start to the loss of all volumes. Only init may create a cluster, and only
// while every member is known to be empty.
func TestInit(t *testing.T) {
	t.Parallel()
	c := founders(t, 3, 3)
	start := func(ids ...wire.NodeID) {
		for _, id := range ids {
			c.start(id, "--groups", "2", "--http", "127.0.0.1:0", "--kv-http", "127.0.0.1:0")
		}
	}
	start(1, 2)
	c.says(exitRuntime, "nothing was changed: node 3", "init", "--timeout", "1s")
	start(3)
	c.says(exitNoWrites, "there is no cluster yet", "status")

	var racing sync.WaitGroup
	for _, addr := range c.addrs {
		racing.Go(func() {
			if code, out, errs := spawn(t, "init", "--cluster-id", "7", "--targets", addr); code != exitOK {
				t.Errorf("init: exit %d\n%s%s", code, out, errs)
			}
		})
	}
	racing.Wait()
	c.waitHealthy()
	c.says(exitOK, "version", "kv", "put", "order", "paid")
	c.says(exitOK, "exists already", "init")
	backup := filepath.Join(t.TempDir(), "backup")
	c.says(exitOK, "", "backup", "-o", backup)
	good, _ := os.ReadFile(backup)

	volumes := map[wire.NodeID]string{}
	for id := range c.addrs {
		c.kill(id)
		volumes[id] = c.dirs[id]
		c.dirs[id] = filepath.Join(t.TempDir(), "unmounted")
	}
	start(1, 2, 3)
	c.says(exitNoWrites, "paxbench init", "status")
	c.says(exitRuntime, "paxbench init", "kv", "get", "order", "--timeout", "1s")
	c.says(exitRuntime, "paxbench init", "backup", "-o", backup)
	if now, _ := os.ReadFile(backup); len(good) == 0 || string(now) != string(good) {
		t.Error("the backup was replaced")
	}
	ready := c.servers[1].ready
	getUntil(t, ready.HTTP, "/healthz", 200)
	getUntil(t, ready.HTTP, "/readyz", 503)
	if code, body := get(t, ready.KVHTTP, "/v1/kv/order"); code != 503 || !strings.Contains(body, "paxbench init") {
		t.Errorf("GET answers %d: %s", code, body)
	}

	for _, id := range []wire.NodeID{2, 3} {
		c.kill(id)
		c.dirs[id] = volumes[id]
		start(id)
		c.says(exitOK, "exists already", "init")
	}
	c.waitHealthy() // node 1 has kept waiting, and recovers
	c.says(exitOK, "paid", "kv", "get", "order")
}
