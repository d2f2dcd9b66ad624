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

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/internal/test/testrelease"
	"github.com/paxbench/paxbench/wire"
)

var upgradeLong = flag.Bool("upgrade.long", false, "upgrade clusters of every mode")

// beforeReadReplicas is a commit that shares this build's identity handshake but does not support read replicas.
const beforeReadReplicas = "76e9426"

// withGroups is the first release that has serve --groups and the identity file.
const withGroups = "ba983e5"

// withDescriptors is the first release that compares the cluster's settings. It is the only one with disk store 1.
const withDescriptors = "f9f75f0a"

// releasesBefore returns the releases that precede the given one.
func releasesBefore(commit string) []string {
	return testrelease.Commits[:slices.Index(testrelease.Commits, commit)]
}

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

// TestUpgrade replaces the nodes of a released build one at a time, under load, and rolls some back. If the builds
// cannot read each other's files or messages, the cluster hangs, or loses or duplicates acknowledged writes.
func TestUpgrade(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	modes := [][]string{{"--mode", "multi"}}
	if *upgradeLong {
		modes = append(modes, []string{"--lease", "200ms"}, []string{"--mode", "basic"}, []string{"--mode", "fast"},
			[]string{"--auxiliary", "3"}, []string{"--compress", "s2"}, []string{"--quorum", "p1=2,p2=2"})
	}
	commits := testrelease.Commits
	if *upgradeLong {
		commits = append(slices.Clip(commits), beforeReadReplicas)
	}
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			old := testrelease.Build(t, commit)
			modes := modes
			if *upgradeLong && commit != beforeReadReplicas && !slices.Contains(releasesBefore(withGroups), commit) {
				modes = append(slices.Clip(modes), []string{"--groups", "3"})
			}
			if commit != beforeReadReplicas && !slices.Contains(releasesBefore(withDescriptors), commit) {
				modes = append(slices.Clip(modes), []string{"--store", "disk"})
			}
			for _, flags := range modes {
				t.Run(strings.Join(flags, " "), func(t *testing.T) {
					c := &upgradeCluster{founders(t, 3, 3), old, flags}
					snapshots := !slices.Contains(releasesBefore(withGroups), commit) && flags[0] != "--groups"
					if snapshots { // each build must start from the other's snapshots and checkpoints
						c.flags = append(slices.Clip(flags), "--snapshot-bytes", "4096", "--retain-bytes", "4096")
					}
					l := c.bootstrapOld()
					for _, id := range []wire.NodeID{1, 2, 3} {
						c.swap(program, id)
						l.goesOn(t)
						if id == 3 || id == 1 && !*upgradeLong { // there is no way back once every node runs this build
							continue
						}
						if snapshots && (flags[0] != "--auxiliary" || id != 3) {
							c.awaitSnapshot(id)
						}
						c.kill(id) // roll back after a crash, then upgrade again
						if flags[0] == "--store" && commit == withDescriptors {
							c.rollBackStore(id)
						} else {
							c.run(c.old, id)
						}
						l.goesOn(t)
						c.swap(program, id)
						l.goesOn(t)
					}
					c.awaitRequired()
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
		})
	}
}

// rollBackStore starts the old build on a store that this build has converted. It must refuse, until it is told to rejoin.
func (c *upgradeCluster) rollBackStore(id wire.NodeID) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute) // ends the old build if it wrongly starts
	defer cancel()
	out, err := exec.CommandContext(ctx, c.old, append(c.args(id), c.flags...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "kv.db: invalid database") || !strings.Contains(string(out), "--rejoin") {
		c.t.Fatalf("the old build on a converted store: %v\n%s", err, out)
	}
	c.run(c.old, id, "--rejoin")
	testcluster.Eventually(c.t, fmt.Sprintf("node %d has recovered", id), func() bool {
		code, _, _ := c.admin("status")
		return code == exitOK
	})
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

// awaitRequired waits until every running node has recorded on disk that the upgrade is complete, and that peers must
// now send a descriptor (the cluster's shared settings).
func (c *upgradeCluster) awaitRequired() {
	c.t.Helper()
	for id := range c.servers {
		testcluster.Eventually(c.t, fmt.Sprintf("node %d requires the descriptor", id), func() bool {
			p, _ := os.ReadFile(filepath.Join(c.dirs[id], "descriptor"))
			return bytes.Contains(p, []byte("\ninitial_members 1,2,3\n")) &&
				bytes.Contains(p, []byte("\nlevel 7\n"))
		})
	}
}

// TestUpgradeEnds checks that the cluster rejects a node with an old release once every member has been upgraded. The
// old release sends no descriptor, so its settings cannot be compared. It must also refuse to start on a data directory
// that the current build bootstrapped, because it would misread the log.
func TestUpgradeEnds(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	old := testrelease.Build(t, withGroups)
	c := &upgradeCluster{memberCluster: founders(t, 3, 3), old: old}
	l := c.bootstrapOld()
	c.kill(3)
	upgraded, before := c.dirs[3], filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(before, os.DirFS(upgraded)); err != nil {
		t.Fatal(err)
	}
	c.run(old, 3)
	for _, id := range []wire.NodeID{1, 2, 3} {
		c.swap(program, id)
		l.goesOn(t)
	}
	c.awaitRequired()
	c.kill(3)
	out, err := exec.Command(testrelease.Build(t, withDescriptors), c.args(3)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "run the build that wrote it") {
		t.Errorf("%s on a directory of an upgraded cluster: %v\n%s", withDescriptors, err, out)
	}
	c.dirs[3] = before // the old release cannot read the newer snapshots
	c.run(old, 3)
	c.dirs[3] = upgraded
	testcluster.Eventually(t, "status reports the older build", func() bool {
		code, out, _ := c.admin("status")
		return code != exitOK && strings.Contains(out, "does not compare settings")
	})
	l.goesOn(t)
	c.swap(program, 3)
	l.goesOn(t)
	c.audit(l, 1, 2, 3)

	native := founders(t, 1, 1)
	native.start(1, "--bootstrap")
	native.servers[1].end(t)
	for _, commit := range releasesBefore(withDescriptors) {
		// The timeout ends the old build if it wrongly starts.
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		out, err := exec.CommandContext(ctx, testrelease.Build(t, commit), native.args(1)...).CombinedOutput()
		if cancel(); err == nil || !strings.Contains(string(out), "needs a newer build") {
			t.Errorf("%s on a directory of a new cluster: %v\n%s", commit, err, out)
		}
	}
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

// TestUpgradeReadReplica checks that a read replica cannot be added while a member's build lacks support for it. It
// also checks that such a build later refuses the log, instead of calling it corrupt or counting the replica's vote.
func TestUpgradeReadReplica(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	old := testrelease.Build(t, beforeReadReplicas)
	c := &upgradeCluster{memberCluster: founders(t, 4, 3), old: old}
	l := c.bootstrapOld()
	for _, id := range []wire.NodeID{1, 2} {
		c.swap(program, id, "--hold-upgrade") // at a higher level, the older build would not get as far as the records
		l.goesOn(t)
	}
	c.peers[4] = c.format(1, 4)
	c.start(4, "--join", "--bootstrap")
	add := []string{"add", "4=" + c.addrs[4], "--replica"}
	c.until(func(code int, m *membersAnswer, errs string) bool { // the answer must not depend on which node leads
		if code == exitOK {
			t.Fatalf("node 3 does not know read replicas, and node 4 has become one: %+v", m)
		}
		return m.Outcome == outcomeNotDone && strings.Contains(errs, "does not support read replicas")
	}, add...)
	c.swap(program, 3)
	l.goesOn(t)
	c.change("[1 2 3]", add...)
	l.goesOn(t)
	c.kill(3)
	l.goesOn(t)
	out, err := exec.Command(old, c.args(3)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "run the build that") {
		t.Errorf("the older build on the log with a read replica: %v\n%s", err, out)
	}
	c.start(3)
	l.goesOn(t)
	c.audit(l, 1, 2, 3)
}

// TestUpgradeRepairs checks, in a cluster of two builds, that a node recovers its lost votes and that a new node
// catches up. It fails if one build refuses the other's recovery messages or snapshots.
func TestUpgradeRepairs(t *testing.T) {
	testlong.Only(t)
	t.Parallel()
	for _, commit := range testrelease.Commits {
		old := testrelease.Build(t, commit)
		for what, builds := range map[string]map[wire.NodeID]string{
			"new among old": {1: old, 2: program, 3: old, 4: program},
			"old among new": {1: program, 2: old, 3: program, 4: old},
		} {
			t.Run(commit+" "+what, func(t *testing.T) {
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
}
