package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/internal/test/testrelease"
	"github.com/paxbench/paxbench/wire"
)

// withLevel1 is the only release whose highest level is 1.
const withLevel1 = "89d753ca"

// withLevel2 is the only release whose highest level is 2.
const withLevel2 = "67339fb4"

// hasLevel reports whether a node's directory has the given level.
func (c *upgradeCluster) hasLevel(id wire.NodeID, level int) bool {
	p, _ := os.ReadFile(filepath.Join(c.dirs[id], "descriptor"))
	return strings.Contains(string(p), fmt.Sprintf("\nlevel %d\n", level))
}

// oldRefuses checks that the released build fails with the given arguments, and prints why.
func (c *upgradeCluster) oldRefuses(why string, args ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute) // ends the old build if it wrongly starts
	defer cancel()
	if out, err := exec.CommandContext(ctx, c.old, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), why) {
		c.t.Errorf("the old build with %v: %v, want %q\n%s", args, err, why, out)
	}
}

// TestUpgradeFromLevel1 checks that a cluster keeps level 1 and its commands while one member supports no more, even if a
// new node loses its directory, and while a node holds the upgrade back.
// Once the level is 7, the old build must get none of the cluster's data.
func TestUpgradeFromLevel1(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	c := &upgradeCluster{memberCluster: founders(t, 4, 3), old: testrelease.Build(t, withLevel1)}
	l := c.bootstrapOld()
	raw := dialRaw(t, c.addrs[1], c.addrs[2], c.addrs[3])
	c.swap(program, 1)
	l.goesOn(t)
	c.kill(2)
	c.dirs[2] = filepath.Join(t.TempDir(), "data")
	c.run(program, 2, "--rejoin")
	c.waitRecovered(2)
	testcluster.Eventually(t, "node 2 leads", func() bool {
		code, _, _ := c.admin("transfer", "--to", "2")
		return code == exitOK
	})
	if s := raw.status(kv.AppendQuota(nil, 0)); s != kv.StatusOK || !c.hasLevel(1, 1) || !c.hasLevel(2, 1) {
		t.Fatalf("a command of level 1 has the status %v, or the level is not 1", s)
	}
	raw.await("the store is at level 1", func(s kv.Stats) bool { return s.Level == 1 })
	c.swap(c.old, 2)
	l.goesOn(t)
	c.swap(program, 2, "--hold-upgrade")
	l.goesOn(t)
	c.swap(program, 3)
	l.goesOn(t)
	testcluster.Eventually(t, "status shows the held upgrade", func() bool {
		code, out, _ := c.admin("status")
		return code == exitOK && strings.Contains(out, "node 1, 3: level 1 (supports 7)\n") &&
			strings.Contains(out, "node 2: level 1 (supports 7), holds the upgrade back\n")
	})
	c.swap(c.old, 1)
	l.goesOn(t)
	c.swap(program, 1)
	c.peers[4] = c.format(1, 2, 3, 4)
	c.run(c.old, 4, "--join", "--bootstrap") // it connects, but is not a member
	l.goesOn(t)
	c.swap(program, 2)
	for _, line := range []string{"cluster_level=7 previous_level=1", "node 4 runs a build that does not support level 7"} {
		testcluster.Eventually(t, "node 1 logs "+line, func() bool { return strings.Contains(c.servers[1].log.String(), line) })
	}
	for id := range wire.NodeID(3) {
		testcluster.Eventually(t, "the level is 7", func() bool { return c.hasLevel(id+1, 7) })
	}
	raw.await("the store is at level 7", func(s kv.Stats) bool { return s.Level == 7 })

	backup := filepath.Join(t.TempDir(), "backup")
	if code, _, errs := spawn(t, "backup", "--targets", c.addrs[1], "--cluster-id", "7", "-o", backup); code != exitOK {
		t.Fatal(errs)
	}
	c.oldRefuses("version 4, this build reads 2 and 3", "restore", backup, "--to", filepath.Join(t.TempDir(), "data"))
	c.until(func(code int, _ *membersAnswer, errs string) bool {
		if code == exitOK {
			t.Fatal("the old build was added")
		}
		return strings.Contains(errs, "does not support level 7")
	}, "add", "4="+c.addrs[4])
	c.audit(l, 1, 2, 3)
	c.kill(3)
	c.oldRefuses("the cluster is at level 7, this build supports level 1", c.args(3)...)
}

// TestUpgradeToValueFiles checks that the last release without value files reads the large values that this build has
// stored while the upgrade was held. Once the level is 7, there must be value files, and that release must refuse them.
func TestUpgradeToValueFiles(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	c := &upgradeCluster{founders(t, 3, 3), testrelease.Build(t, withLevel2),
		[]string{"--store", "disk", "--snapshot-bytes", "65536"}}
	l := c.bootstrapOld()
	raw := dialRaw(t, c.addrs[1], c.addrs[2], c.addrs[3])
	value := func(key, round int) []byte { return fmt.Appendf(nil, "%4000d %d", key, round) }
	countFiles := func() int {
		names, _ := filepath.Glob(filepath.Join(c.dirs[1], "state/1/*/*.val"))
		return len(names)
	}
	round := 0
	// replace swaps all nodes, and then replaces each value if it is the expected one. A replica that reads another value
	// gets another hash, which the audit finds.
	replace := func(binary string, level int, flags ...string) (valueFiles int) {
		for id := range wire.NodeID(3) {
			c.swap(binary, id+1, flags...)
			l.goesOn(t)
		}
		raw.await(fmt.Sprint("the store is at level ", level), func(s kv.Stats) bool { return int(s.Level) == level })
		for key := range 64 {
			var old []byte
			if round > 0 {
				old = value(key, round-1)
			}
			if s := raw.status(kv.AppendCAS(nil, fmt.Append(nil, "large", key), old, value(key, round))); s != kv.StatusOK {
				t.Fatalf("round %d, key %d: %v", round, key, s)
			}
		}
		round++
		return countFiles()
	}
	if n := replace(program, 2, "--hold-upgrade") + replace(c.old, 2); n > 0 {
		t.Errorf("%d value files below level 3", n)
	}
	replace(program, 7)
	replace(program, 7)
	testcluster.Eventually(t, "node 1, which may lag, has value files", func() bool { return countFiles() > 0 })
	c.audit(l, 1, 2, 3)
	c.kill(3)
	c.oldRefuses("run the build that wrote it", append(c.args(3), c.flags...)...)
}

// TestUpgradeRefusesFirstReleases starts the releases that know no levels on a directory whose level has risen. They must
// ask for a newer build. If they called its log corrupt, an operator would follow their advice and discard it.
func TestUpgradeRefusesFirstReleases(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	for _, commit := range testrelease.Commits[:2] {
		t.Run(commit, func(t *testing.T) {
			c := &upgradeCluster{memberCluster: founders(t, 3, 3), old: testrelease.Build(t, commit)}
			l := c.bootstrapOld()
			for id := range wire.NodeID(3) {
				c.swap(program, id+1)
				l.goesOn(t)
			}
			testcluster.Eventually(t, "the level is 7", func() bool { return c.hasLevel(3, 7) })
			l.goesOn(t)
			c.kill(3)
			c.oldRefuses("needs a newer build", c.args(3)...)
			c.start(3)
			l.goesOn(t)
			c.audit(l, 1, 2, 3)
		})
	}
}
