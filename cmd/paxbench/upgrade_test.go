package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

var upgradeLong = flag.Bool("upgrade.long", false, "upgrade clusters of every mode")

// upgradeCluster is a cluster whose nodes may run different builds.
type upgradeCluster struct {
	*memberCluster
	old   string   // the released build
	flags []string // passed to every node
}

// run starts a stopped node with the given binary.
func (c *upgradeCluster) run(binary string, id wire.NodeID, more ...string) {
	c.t.Helper()
	s := startBuild(c.t, binary, nil, append(c.args(id, more...), c.flags...)...)
	c.servers[id] = s
	c.t.Cleanup(func() {
		if log := s.log.String(); strings.Contains(log, "differ from this node's") {
			c.t.Errorf("node %d has found another state on a peer:\n%s", id, log)
		}
	})
}

// swap stops a node gracefully and starts it with the given binary.
func (c *upgradeCluster) swap(binary string, id wire.NodeID, more ...string) {
	c.t.Helper()
	c.servers[id].end(c.t)
	c.run(binary, id, more...)
}

// bootstrapOld bootstraps three nodes of the released build and starts a load.
func (c *upgradeCluster) bootstrapOld() *ledger {
	c.t.Helper()
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.run(c.old, id, "--bootstrap")
	}
	l := c.load()
	l.goesOn(c.t)
	return l
}

// TestUpgrade replaces the nodes of the last release one at a time, under load, and rolls some back. If the builds
// cannot read each other's files or messages, the cluster hangs, or loses or duplicates acknowledged writes.
func TestUpgrade(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	modes := [][]string{{"--mode", "multi"}, {"--store", "disk"}}
	if *upgradeLong {
		modes = append(modes, []string{"--lease", "200ms"}, []string{"--mode", "basic"}, []string{"--mode", "fast"},
			[]string{"--auxiliary", "3"}, []string{"--compress", "s2"}, []string{"--quorum", "p1=2,p2=2"},
			[]string{"--groups", "3"})
	}
	old := testutil.BuildRelease(t, testutil.Last)
	for _, flags := range modes {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			c := &upgradeCluster{founders(t, 3, 3), old, flags}
			snapshots := flags[0] != "--groups"
			if snapshots { // each build must start from the other's snapshots and checkpoints
				c.flags = append(slices.Clip(flags), "--snapshot-bytes", "4096", "--retain-bytes", "4096")
			}
			l := c.bootstrapOld()
			for _, id := range []wire.NodeID{1, 2} {
				c.swap(program, id)
				l.goesOn(t)
				if snapshots {
					c.awaitSnapshot(id)
				}
				c.kill(id) // roll back after a crash, then upgrade again
				c.run(c.old, id)
				l.goesOn(t)
				c.swap(program, id)
				l.goesOn(t)
			}
			c.swap(program, 3)
			l.goesOn(t)
			c.awaitLevel(feature.Highest)
			replicas := []wire.NodeID{1, 2, 3}
			if slices.Contains(flags, "--auxiliary") {
				replicas = replicas[:2]
			}
			c.audit(l, replicas...)
			c.loadOld()
			for _, s := range c.servers {
				s.end(t)
			}
		})
	}
}

// awaitSnapshot waits until a node has written another snapshot or checkpoint.
func (c *upgradeCluster) awaitSnapshot(id wire.NodeID) {
	c.t.Helper()
	list := func() []string {
		names, _ := filepath.Glob(filepath.Join(c.dirs[id], "snap", "*[0-9]"))
		return names
	}
	before := list()
	testcluster.Eventually(c.t, fmt.Sprintf("node %d writes a snapshot", id), func() bool {
		return slices.ContainsFunc(list(), func(name string) bool { return !slices.Contains(before, name) })
	})
}

// hasLevel reports whether a node's directory has the given level.
func (c *upgradeCluster) hasLevel(id wire.NodeID, level int) bool {
	p, _ := os.ReadFile(filepath.Join(c.dirs[id], "descriptor"))
	return strings.Contains(string(p), fmt.Sprintf("\nlevel %d\n", level))
}

// awaitLevel waits until every running node has stored the given level.
func (c *upgradeCluster) awaitLevel(level int) {
	c.t.Helper()
	for id := range c.servers {
		testcluster.Eventually(c.t, fmt.Sprintf("node %d is at level %d", id, level), func() bool { return c.hasLevel(id, level) })
	}
}

// refuses checks that a build fails with the given arguments, and prints why.
func (c *upgradeCluster) refuses(binary, why string, args ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute) // ends the build if it wrongly starts
	defer cancel()
	if out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), why) {
		c.t.Errorf("%s with %v: %v, want %q\n%s", binary, args, err, why, out)
	}
}

// lead makes a node the leader.
func (c *upgradeCluster) lead(id wire.NodeID) {
	c.t.Helper()
	testcluster.Eventually(c.t, fmt.Sprintf("node %d leads", id), func() bool {
		code, _, _ := c.admin("transfer", "--to", fmt.Sprint(id))
		return code == exitOK
	})
}

// loadOld runs the released build's load generator against the cluster, including its audit.
func (c *upgradeCluster) loadOld() {
	c.t.Helper()
	cmd := exec.Command(c.old, "load", "--targets", strings.Join(slices.Collect(maps.Values(c.addrs)), ","),
		"--cluster-id", "7", "--clients", "2", "--rate", "500",
		"--keys", "50", "--warmup", "100ms", "--duration", "500ms", "--format", "json", "-q")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Env = &out, &errs, plainEnv(os.Environ())
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	decode(c.t, cmd.ProcessState.ExitCode(), out.String(), errs.String())
}

// TestUpgradeRepairs checks, in a cluster of two builds, that a node recovers its lost votes and that a new node
// catches up. It fails if one build refuses the other's recovery messages or snapshots.
func TestUpgradeRepairs(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	old := testutil.BuildRelease(t, testutil.Last)
	for what, builds := range map[string]map[wire.NodeID]string{
		"new among old": {1: old, 2: program, 3: old, 4: program},
		"old among new": {1: program, 2: old, 3: program, 4: old},
	} {
		t.Run(what, func(t *testing.T) {
			c := &upgradeCluster{memberCluster: founders(t, 4, 3), old: old}
			l := c.bootstrapOld()
			for _, id := range []wire.NodeID{1, 2, 3} {
				if builds[id] != old {
					c.swap(builds[id], id)
					l.goesOn(t)
				}
			}
			c.kill(2)
			l.goesOn(t)
			damageMiddle(t, c.dirs[2])
			c.run(builds[2], 2, "--rejoin")
			nodes := admin.Nodes{Cluster: 7, Addrs: []string{c.addrs[2]}}
			for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
				s, err := nodes.Status(t.Context(), 0)
				if err == nil && s.Role != "suspect" {
					break
				}
				if time.Now().After(deadline) {
					t.Fatalf("node 2 is not healed: %v, %v\n%s", s.Role, err, c.servers[2].log)
				}
			}
			l.goesOn(t)
			c.peers[4] = c.format(1, 2, 3, 4)
			c.run(builds[4], 4, "--join", "--bootstrap")
			c.change("[1 2 3 4]", "add", "4="+c.addrs[4])
			l.goesOn(t)
			c.swap(old, 4, "--join") // a node that was created during the upgrade can be rolled back too
			l.goesOn(t)
			c.swap(builds[4], 4, "--join")
			l.goesOn(t)
			c.kill(1) // a quorum is three of four, so every remaining node must vote
			l.goesOn(t)
			c.audit(l, 2, 3, 4)
			for _, s := range c.servers {
				s.end(t)
			}
		})
	}
}
