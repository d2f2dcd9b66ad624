package main

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// startWithoutPeers starts a node with only its own address, and waits until the voters are ids.
func (c *memberCluster) startWithoutPeers(ids string, id wire.NodeID, more ...string) {
	c.t.Helper()
	c.servers[id] = startServer(c.t, append([]string{"serve", "--node", fmt.Sprint(id), "--cluster-id", "7", "--data-dir",
		c.dirs[id], "--listen", c.addrs[id], "--segment-bytes", "1MiB", "--ready", "json"}, more...)...)
	c.until(func(_ int, m *membersAnswer, _ string) bool {
		return memberIDs(*m) == ids && len(m.Configurations) == 1
	})
}

// TestJoinVia grows a cluster with --join-via and IDs in no order. The commands that read its members, from a node or
// from disk, must cope with the list of unused IDs.
func TestJoinVia(t *testing.T) {
	t.Parallel()
	c := founders(t, 5, 0)
	c.peers[3] = c.format(3)
	c.start(3, "--bootstrap")
	c.startWithoutPeers("[3 5]", 5, "--join-via", c.addrs[3])
	c.startWithoutPeers("[1 3 5]", 1, "--join-via", c.addrs[5])
	l := c.load()
	c.audit(l, 1, 3, 5)
	c.kill(5)
	c.startWithoutPeers("[1 3 5]", 5)
	c.change("[3 5]", "remove", "1")
	for id, want := range map[string]int{"1": exitOK, "4": exitRuntime} { // node 4 has never been a member
		if code, _, errs := c.members("remove", id, "--ensure"); code != want {
			t.Errorf("remove %s --ensure: exit %d\n%s", id, code, errs)
		}
	}
	run := func(args ...string) {
		t.Helper()
		if code, out, errs := spawn(t, args...); code != exitOK {
			t.Fatalf("%v: exit %d\n%s%s", args, code, out, errs)
		}
	}
	tmp := t.TempDir()
	run("backup", "--targets", c.addrs[5], "--cluster-id", "7", "-o", tmp+"/backup")
	run("restore", tmp+"/backup", "--to", tmp+"/restored")
	for id := range c.servers {
		c.kill(id)
	}
	run("refound", "--peers", c.format(slices.Collect(maps.Keys(c.addrs))...), "--yes", "--from", c.dirs[5], "--from", c.dirs[3], "--to", tmp+"/new")
	c.dirs[5], c.peers[5] = tmp+"/new", c.format(5)
	c.start(5)
	c.startWithoutPeers("[2 5]", 2, "--join-via", c.addrs[5])
	c.audit(l, 2, 5)
}

// TestUpgradeWithJoinVia checks that a node joins a released cluster by address, and that the members stay readable for
// that release until the level rises. Afterwards, its commands must still work as clients.
func TestUpgradeWithJoinVia(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := &upgradeCluster{memberCluster: founders(t, 10, 3), old: testutil.BuildRelease(t, testutil.Last)}
	l := c.bootstrapOld()
	c.startWithoutPeers("[1 2 3 4]", 4, "--join-via", c.addrs[1])
	c.lead(4)
	c.startWithoutPeers("[1 2 3 4 6]", 6, "--join-via", c.addrs[1])
	for id := range wire.NodeID(3) {
		c.swap(program, id+1)
		l.goesOn(t)
	}
	c.awaitLevel(feature.Highest)
	c.startWithoutPeers("[1 2 3 4 6 10]", 10, "--join-via", c.addrs[1])
	c.startWithoutPeers("[1 2 3 4 6 10]", 8, "--join", "--start", "auto")
	c.audit(l, 1, 4, 10)
	backup := filepath.Join(t.TempDir(), "backup")
	for _, command := range []string{"members add 8=" + c.addrs[8], "members", "kv put a b", "backup -o " + backup, "status"} {
		args := append(strings.Fields(command), "--targets", c.addrs[1], "--cluster-id", "7")
		if out, err := exec.Command(c.old, args...).CombinedOutput(); err != nil {
			t.Errorf("the old build with %v: %v\n%s", args, err, out)
		}
	}
}

// TestOneCommandLine gives each node one command line, and only the first node the settings. The lines must bootstrap one
// cluster, and never a second, and the settings must survive an outage, a lost disk and a restore.
func TestOneCommandLine(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 0)
	start := func(id wire.NodeID, more ...string) {
		if id == 1 {
			more = strings.Fields("--start alone --groups 2 --lease 100ms --store disk --kv-quota 1MiB --segment-bytes 1MiB")
		}
		c.servers[id] = startServer(t, append([]string{"serve", "--node", fmt.Sprint(id), "--cluster-id", "7", "--data-dir",
			c.dirs[id], "--listen", c.addrs[id], "--join-via", c.addrs[1] + "," + c.addrs[2] + "," + c.addrs[3],
			"--ready", "json", "--http", "127.0.0.1:0"}, more...)...)
	}
	healthy := func(difference string) {
		t.Helper()
		testcluster.Eventually(t, "three healthy voters", func() bool {
			code, out, _ := c.admin("status")
			differs := strings.Contains(out, "differ in "+difference)
			return code == exitOK && strings.Contains(out, "3 of 3") && differs == (difference != "")
		})
	}
	run := func(command string, args ...string) {
		t.Helper()
		if code, out, errs := c.admin(command, args...); code != exitOK {
			t.Fatalf("%s: exit %d\n%s%s", command, code, out, errs)
		}
	}
	waitsFor := func(id wire.NodeID) {
		t.Helper()
		testcluster.Eventually(t, "node 1 waits", func() bool {
			_, body := get(t, c.servers[1].ready.HTTP, "/readyz")
			return strings.Contains(body, c.addrs[id]+" does not answer")
		})
	}
	outage := func() {
		for id := range c.servers {
			c.kill(id)
		}
	}
	start(2)
	start(1)
	waitsFor(3)
	start(3)
	healthy("")
	run("kv", "put", "k", "v")

	outage()
	c.dirs[1] = t.TempDir()
	start(1)
	waitsFor(2)
	start(2)
	start(3, "--fsync", "interval=10ms")
	healthy("--fsync")
	if _, metrics := get(t, c.servers[2].ready.HTTP, "/metrics"); !regexp.MustCompile(`store_quota_bytes.* 1.048576e`).
		MatchString(metrics) {
		t.Error("the quota is gone")
	}

	backup := filepath.Join(t.TempDir(), "backup")
	run("backup", "-o", backup)
	outage()
	for _, id := range []wire.NodeID{3, 2, 1} {
		c.dirs[id] = filepath.Join(t.TempDir(), "data")
		code, _, errs := spawn(t, "restore", backup, "--to", c.dirs[id], "--node", fmt.Sprint(id), "--peers", c.format(1, 2, 3))
		if code != exitOK {
			t.Fatal(errs)
		}
		start(id)
	}
	healthy("")

	outage()
	c.dirs[2] = t.TempDir()
	for _, id := range []wire.NodeID{2, 3, 1} {
		start(id)
	}
	healthy("")
	run("kv", "get", "k")
}
