package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestAdviceUnderSupervisor damages nodes that run with --start, and follows the advice that they print by setting
// environment variables, as under the files in deploy/. The advice must not be refused, and must bring the node back.
// A flag that is unsafe to keep must say so, both in the advice and in the log.
func TestAdviceUnderSupervisor(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	auto := []string{"--start", "auto"}
	refused := func(c *memberCluster, id wire.NodeID, flags []string, advice ...string) {
		c.t.Helper()
		code, _, errs := spawn(c.t, c.args(id, flags...)...)
		for _, want := range advice {
			if code != exitRuntime || !strings.Contains(errs, want) || strings.Contains(errs, "leave out") {
				c.t.Fatalf("node %d: exit %d, want %q:\n%s", id, code, want, errs)
			}
		}
	}
	follow := func(c *memberCluster, id wire.NodeID, flags []string, variable, warning string) {
		c.t.Helper()
		s := startServerIn(c.t, append(plainEnv(os.Environ()), variable), c.args(id, flags...)...)
		c.servers[id] = s
		s.awaitLog(c.t, warning)
	}
	t.Run("three nodes", func(t *testing.T) {
		t.Parallel()
		c := founders(t, 4, 3)
		joins := c.addrs[4]
		delete(c.addrs, 4)
		for id := range c.addrs {
			c.start(id, auto...)
		}
		l := c.load()
		l.goesOn(t)
		c.kill(3)
		damageMiddle(t, c.dirs[3])
		c.kill(2) // with both peers up, the node would recover by itself
		refused(c, 3, nil, "start it once with --rejoin", rejoinWarning)
		c.start(2, auto...)
		follow(c, 3, auto, "PAXBENCH_REJOIN=true", rejoinWarning)
		c.waitRecovered(3)
		l.goesOn(t)
		c.audit(l, 1, 2, 3)

		c.addrs[4] = joins
		c.peers[4] = c.format(1, 4)
		joined := append([]string{"--join"}, auto...)
		follow(c, 4, joined, "PAXBENCH_BOOTSTRAP=true", "")
		c.change("[1 2 3 4]", "add", "4="+joins)
		c.kill(4)
		follow(c, 4, joined, "PAXBENCH_BOOTSTRAP=true", "") // it may stay
		c.audit(l, 1, 2, 3, 4)
		c.kill(4)
		if err := os.Remove(filepath.Join(c.dirs[4], "wal", "identity")); err != nil {
			t.Fatal(err)
		}
		c.waitLeader() // without one, the node refuses to give up its log
		c.start(4, joined...)
		c.waitRecovered(4)
	})
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		c, alone := founders(t, 1, 1), []string{"--start", "alone"}
		c.start(1, alone...)
		c.waitLeader()
		c.kill(1)
		damageEnd(t, c.dirs[1])
		refused(c, 1, alone, "start once with --accept-torn-tail", acceptTornWarning)
		follow(c, 1, alone, "PAXBENCH_ACCEPT_TORN_TAIL=true", acceptTornWarning)
		c.waitLeader()
	})
}

// TestTornWriteBesideDeadMember cuts the power of three nodes, of which one stays dead. The others must wait for it, status
// and their logs must name the command that ends the wait, and that command must bring the cluster back with its data.
func TestTornWriteBesideDeadMember(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	const command, risk = "paxbench serve --accept-torn-tail", "can then be lost"
	auto := []string{"--start", "auto"}
	c := founders(t, 3, 3)
	for id := range c.addrs {
		c.start(id, auto...)
	}
	c.waitHealthy()
	l := c.load()
	l.goesOn(t)
	for id := range c.addrs {
		c.kill(id)
	}
	survivors := []wire.NodeID{1, 2}
	for _, id := range survivors {
		tearLastWrite(t, c.dirs[id])
		c.start(id, auto...)
	}
	for _, id := range survivors {
		for _, want := range []string{command, risk, "the votes of nodes [3]"} {
			c.servers[id].awaitLog(t, want)
		}
	}
	code, out, errs := c.admin("status")
	said := strings.Join(strings.Fields(out+errs), " ")
	if code == exitOK || !strings.Contains(said, command) || !strings.Contains(said, risk) {
		t.Fatalf("status exits with %d:\n%s%s", code, out, errs)
	}
	for _, id := range survivors {
		c.servers[id].end(t)
		c.start(id, append(auto, "--accept-torn-tail")...)
	}
	l.goesOn(t)
	l.goesOn(t) // enough writes for audit
	c.audit(l, survivors...)
}

// tearLastWrite removes the marker that ends the log of a killed node, as a power loss during the last write can.
func tearLastWrite(t *testing.T, dir string) {
	t.Helper()
	log, err := wal.Inspect(filepath.Join(dir, "wal"), nil)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(log.Verdict.File, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 512), log.Verdict.Offset); err != nil {
		t.Fatal(err)
	}
	if log, err = wal.Inspect(filepath.Join(dir, "wal"), nil); err != nil || !log.Verdict.Unfinished {
		t.Fatalf("the write does not look unfinished: %+v, %v", log.Verdict, err)
	}
}

// TestGrownClusterTornLog corrupts the last log record of node 1 in a cluster that was bootstrapped with only that node
// and has grown since. No message may suggest a flag that would let the node vote without the record that it has
// lost. Repairing the log from the other nodes must work and lose no write.
func TestGrownClusterTornLog(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 3, 1)
	c.start(1, "--bootstrap")
	c.join("[1 2]", 2, 1)
	c.join("[1 2 3]", 3, 1)
	l := c.load()
	l.goesOn(t)
	c.kill(3)
	l.goesOn(t) // these writes need the votes of nodes 1 and 2
	c.kill(1)
	c.kill(2)
	damageEnd(t, c.dirs[1])
	_, out, errs := spawn(t, "wal", "verify", c.dirs[1])
	if said := out + errs; strings.Contains(said, "--accept-torn-tail") || !strings.Contains(said, "until it has recovered") {
		t.Errorf("wal verify:\n%s", said)
	}
	if code, out, errs := spawn(t, "wal", "repair", c.dirs[1], "--from", c.dirs[2], "--from",
		c.dirs[3]); code != exitOK || !strings.Contains(out, "ends: clean") {
		t.Fatalf("wal repair: exit %d\n%s%s", code, out, errs)
	}
	c.start(1)
	c.start(3, "--join")
	l.goesOn(t)
	l.goesOn(t) // enough writes for audit
	c.audit(l, 1, 3)
	for _, id := range []wire.NodeID{1, 3} {
		c.servers[id].end(t)
	}
}

// TestLostLogAfterShrinking deletes the log of a node whose cluster has shrunk to that node. The advice must rest on the
// members in its snapshot. By --peers it would be --rejoin, which the node then refuses.
func TestLostLogAfterShrinking(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	c := founders(t, 2, 2)
	c.start(1, "--bootstrap", "--snapshot-bytes", "64KiB")
	c.start(2, "--bootstrap")
	c.waitLeader()
	c.change("[1]", "remove", "2")
	c.kill(2)
	snapshots := map[string]bool{}
	for l := c.load(); len(snapshots) < 3; l.goesOn(t) { // the first ones may predate the removal
		found, _ := filepath.Glob(filepath.Join(c.dirs[1], "snap", "snap-*[0-9]"))
		if len(found) > 0 {
			snapshots[found[len(found)-1]] = true
		}
		if l.count() > 100_000 {
			t.Fatal("the node takes no snapshots")
		}
	}
	c.kill(1)
	if err := os.RemoveAll(filepath.Join(c.dirs[1], "wal")); err != nil {
		t.Fatal(err)
	}
	code, _, errs := spawn(t, c.args(1)...)
	if code != exitRuntime || strings.Contains(errs, "--rejoin") || !strings.Contains(errs, "has other voters") {
		t.Errorf("exit %d:\n%s", code, errs)
	}
}

// These are the warnings that must accompany the advice to use a flag once, and each start with that flag.
const (
	rejoinWarning     = "remove --rejoin once the node has started: every start with it suspends the node's vote"
	acceptTornWarning = "remove --accept-torn-tail once the node has started: it would also accept later damage"
)
