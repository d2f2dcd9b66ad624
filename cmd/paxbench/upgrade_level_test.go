package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestUpgradeHeld checks that a cluster keeps the last release's level while one member runs that build, even if a new node
// loses its directory, and while a node holds the upgrade back. Once the level has risen, the old build must be refused.
func TestUpgradeHeld(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := &upgradeCluster{memberCluster: founders(t, 4, 3), old: testutil.BuildRelease(t, testutil.Last)}
	l := c.bootstrapOld()
	c.swap(program, 1)
	l.goesOn(t)
	c.kill(2)
	c.dirs[2] = filepath.Join(t.TempDir(), "data")
	c.run(program, 2, "--rejoin", "--hold-upgrade")
	c.waitRecovered(2)
	c.lead(2)
	c.swap(c.old, 2)
	l.goesOn(t)
	c.swap(program, 2, "--hold-upgrade")
	l.goesOn(t)
	c.swap(program, 3)
	l.goesOn(t)
	held := fmt.Sprintf("level %d (supports %d)", feature.Lowest, feature.Highest)
	testcluster.Eventually(t, "status shows the held upgrade", func() bool {
		code, out, _ := c.admin("status")
		return code == exitOK && strings.Contains(out, "node 1, 3: "+held+"\n") &&
			strings.Contains(out, "node 2: "+held+", holds the upgrade back\n")
	})
	c.swap(c.old, 1)
	l.goesOn(t)
	c.swap(program, 1)
	c.swap(program, 2)
	c.awaitLevel(feature.Highest)

	c.peers[4] = c.format(1, 2, 3, 4)
	c.run(c.old, 4, "--join", "--bootstrap")
	c.until(func(code int, _ *membersAnswer, errs string) bool {
		if code == exitOK {
			t.Fatal("the old build was added")
		}
		return strings.Contains(errs, fmt.Sprint("does not support level ", feature.Highest))
	}, "add", "4="+c.addrs[4])
	c.audit(l, 1, 2, 3)
	c.kill(3)
	c.refuses(c.old, "run the build that wrote it", c.args(3)...)
}

// TestUpgradeAtBootstrap bootstraps a cluster from both builds. A follower of the last release forwards writes only if the
// leader's handshake announces that it takes them, and status does not report its refusals.
func TestUpgradeAtBootstrap(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := &upgradeCluster{memberCluster: founders(t, 3, 3), old: testutil.BuildRelease(t, testutil.Last)}
	api := freeAddrs(t, 1)[0]
	c.run(c.old, 3, "--bootstrap", "--kv-http", api) // first, or the others would bootstrap at their own level
	c.run(program, 1, "--bootstrap")
	c.run(program, 2, "--bootstrap")
	c.lead(1)
	c.awaitLevel(feature.Lowest)
	testcluster.Eventually(t, "the old follower takes a write", func() bool {
		put, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+api+"/v1/kv/a", strings.NewReader("b"))
		r, err := http.DefaultClient.Do(put)
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	})
	kvAt(c.memberCluster, 1, "get a", exitOK, "b")
}

// TestUpgradeRefusesOlderRelease upgrades one node of a cluster that is two releases behind. Both sides must say why they do
// not connect, the others must stay ready, and the node must roll back. After a stop of all nodes, two of them must get the
// last release's level without the third.
func TestUpgradeRefusesOlderRelease(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := &upgradeCluster{founders(t, 3, 3), testutil.BuildRelease(t, testutil.BeforeLast), []string{"--http", "127.0.0.1:0"}}
	l := c.bootstrapOld()
	c.kill(1)
	c.refuses(program, "cannot hold a cluster below level", c.args(1, "--hold-upgrade")...)
	c.run(program, 1)
	c.servers[1].awaitLog(t, "stop all nodes and upgrade them together")
	for _, id := range []wire.NodeID{2, 3} {
		c.servers[id].awaitLog(t, "wrong_version")
	}
	l.goesOn(t)
	for _, id := range []wire.NodeID{2, 3} {
		getUntil(t, c.servers[id].ready.HTTP, "/readyz", http.StatusOK)
	}
	c.swap(c.old, 1)
	c.kill(2) // node 1 must vote again
	l.goesOn(t)

	c.kill(1)
	c.kill(3)
	c.run(program, 1)
	c.run(program, 2)
	l.goesOn(t)
	c.awaitLevel(feature.Lowest)
	dialRaw(t, c.addrs[1], c.addrs[2]).await("the store has the level", func(s kv.Stats) bool { return s.Level == feature.Lowest })
	c.run(program, 3)
	c.awaitLevel(feature.Highest)
	c.audit(l, 1, 2, 3)
}

// TestUpgradeThroughLastRelease upgrades a cluster that is two releases behind without stopping it. While one member holds it
// at its old level, this build must leave it there. Once that member is down, the others must go on without it.
func TestUpgradeThroughLastRelease(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	last := testutil.BuildRelease(t, testutil.Last)
	c := &upgradeCluster{memberCluster: founders(t, 3, 3), old: testutil.BuildRelease(t, testutil.BeforeLast)}
	l := c.bootstrapOld()
	c.swap(last, 3, "--hold-upgrade")
	l.goesOn(t)
	c.swap(last, 2)
	l.goesOn(t)
	c.swap(program, 1)
	c.servers[1].awaitLog(t, "node 3 holds the upgrade back")
	l.goesOn(t)
	c.swap(c.old, 1)
	c.kill(3) // node 1 must vote again
	l.goesOn(t)

	c.swap(program, 1)
	l.goesOn(t)
	c.awaitLevel(feature.Lowest)
	c.run(program, 3)
	c.swap(program, 2)
	c.awaitLevel(feature.Highest)
	c.audit(l, 1, 2, 3)
}
