package members

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// retiring is a cluster whose nodes start with the versions from lowest to highest.
type retiring struct {
	*rig.Cluster
	lowest, highest int
}

func newRetiring(t *testing.T, size int, tcp bool, lowest, highest int, base func(*engine.Config)) *retiring {
	r := &retiring{lowest: lowest, highest: highest}
	r.Cluster = rig.NewCluster(t, size, tcp, func(c *engine.Config) {
		c.StateMachineVersionMin, c.StateMachineVersion = r.lowest, r.highest
		c.Join = int(c.Node) > size
		base(c)
	})
	return r
}

// restart restarts all nodes with another build, and waits until they have saved its version.
func (r *retiring) restart(lowest, highest int) {
	r.T.Helper()
	r.StopAll()
	r.lowest, r.highest = lowest, highest
	r.StartAll()
	awaitVersion(r.Cluster, highest)
	for _, n := range r.Nodes {
		for _, g := range rig.Groups(n) {
			testcluster.Eventually(r.T, "the version is saved", func() bool { return !g.Status().VersionUnsaved })
		}
	}
}

// expectOnce checks that each of the commands or migrations has taken effect once in group g, on every running node.
func expectOnce(c *rig.Cluster, g wire.GroupID, names ...string) {
	c.T.Helper()
	for id, n := range c.Nodes {
		for _, name := range names {
			if got, err := n.Group(g).Read(c.T.Context(), []byte(name)); string(got) != "1" {
				c.T.Errorf("node %d, group %d: %q has the count %q: %v", id, g, name, got, err)
			}
		}
	}
}

// After a rise, a build without the old version must run on every node, in idle groups too, and after a recovery.
func TestRetireVersion(t *testing.T) {
	rig.ForBothStores(t, func(t *testing.T, store func(*engine.Config)) {
		const groups = 6 // more than may write snapshots at once
		r := newRetiring(t, 3, true, 1, 1, func(c *engine.Config) { store(c); c.Groups = groups })
		awaitVersion(r.Cluster, 1)
		_, err := r.Nodes[1].Group(1).Do(t.Context(), []byte("a")) // exactly once, even during an election
		r.Must(err)
		r.restart(1, 3)
		r.restart(3, 3)
		for g := range wire.GroupID(groups) {
			expectOnce(r.Cluster, g+1, "0 to 1", "1 to 3")
		}
		r.StopAll()
		d, _ := r.Refounded(1, 2)
		expectOnce(d, 1, "a", "1 to 3")
	})
}

// The peers still have the old log. An empty node that cannot execute it must get a snapshot, also once they have restarted.
func TestRetiredVersionAndEmptyNodes(t *testing.T) {
	testutil.Long(t)
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), func(t *testing.T) {
			rig.WithBothStores(t, func(t *testing.T, store func(*engine.Config)) {
				rejoin := false
				r := newRetiring(t, 3, false, 0, 0, func(c *engine.Config) { store(c); c.Mode = mode; c.Rejoin = rejoin })
				r.Commit("a")
				r.restart(0, 1)
				r.lowest = 1
				r.Stop(3)
				r.Must(os.RemoveAll(r.DirOf(3)))
				rejoin = true
				n := r.Start(3)
				rejoin = false
				testcluster.Eventually(t, "the node recovers", func() bool { r.Must(n.Err()); return n.Ready() == nil })
				r.restart(1, 1)
				if mode == paxos.ModeMulti {
					r.Members[4] = "node-4"
					_, err := r.Open(4, true, nil)
					r.Must(err)
					_, err = r.Leader().Group(1).AddVoter(t.Context(), 4, "node-4")
					r.Must(err)
				}
				expectOnce(r.Cluster, 1, "a", "0 to 1")
			})
		})
	}
}

// Open must refuse an old log, snapshot or store without executing it, and leave it usable for an earlier build.
func TestRetiredDataIsRefused(t *testing.T) {
	for _, version := range []int{0, 1} {
		for _, form := range []string{"log", "snapshot", "store"} {
			t.Run(fmt.Sprint(form, version), rig.Virtual(func(t *testing.T) {
				r := newRetiring(t, 1, false, 0, version, func(c *engine.Config) {
					if form == "store" {
						rig.OnDisk(new(aligned.Int64))(c)
					}
					if c.StateMachineVersionMin > 0 { // any call panics
						c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return engine.Simple{} }
					}
				})
				awaitVersion(r.Cluster, r.highest)
				r.Propose("a")
				if form == "snapshot" {
					_, err := r.Nodes[1].Group(1).Snapshot(t.Context())
					r.Must(err)
				}
				r.StopAll()
				r.lowest, r.highest = 2, 2
				_, err := r.Open(1, false, nil)
				if !errors.Is(err, engine.ErrVersionRetired) ||
					!strings.Contains(err.Error(), fmt.Sprint("has state machine version ", version)) {
					t.Fatal(err)
				}
				r.restart(0, 2)
				expectOnce(r.Cluster, 1, "a", fmt.Sprint(version, " to 2"))
			}))
		}
	}
}

// A node that joins too early must stop instead of executing the old log.
func TestRetiredVersionFromPeer(t *testing.T) {
	for _, version := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			r := newRetiring(t, 1, false, 0, version, func(*engine.Config) {})
			awaitVersion(r.Cluster, r.highest)
			r.Propose("a")
			r.lowest, r.highest = 2, 2
			r.Members[2] = "node-2"
			n, err := r.Open(2, true, nil)
			r.Must(err)
			go r.Nodes[1].Group(1).AddReadReplica(t.Context(), 2, "node-2")
			if err := n.Wait(); !errors.Is(err, engine.ErrVersionRetired) || rig.Stages(n.Group(1)).Applier.Commands() != 0 {
				t.Error(err)
			}
		})
	}
}

// Without a handshake, a new cluster has version 0 until all members have answered. A command that it chose meanwhile would
// stop every node for good.
func TestNewClusterWithRetiredVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRetiring(t, 3, false, 2, 2, func(*engine.Config) {})
		r.StopAll()
		r.Start(1)
		g := r.Start(2).Group(1)
		done := make(chan error, 1)
		go func() {
			_, err := g.Do(t.Context(), []byte("a"))
			done <- err
		}()
		time.Sleep(time.Second) // virtual
		if g.StateMachineVersion() != 0 || len(done) > 0 {
			t.Error("the command does not wait for the version")
		}
		r.Start(3)
		r.Must(<-done)
		r.restart(2, 2)
		expectOnce(r.Cluster, 1, "a", "0 to 2")
	})
}

// A state that has never executed a command suits every build, also in a backup.
func TestEmptyBackupIsNotRetired(t *testing.T) {
	r := newRetiring(t, 3, true, 0, 0, func(*engine.Config) {})
	r.AwaitUUID() // before the first slot is applied, the backup would have no snapshot
	var backup bytes.Buffer
	_, err := r.Leader().Backup(t.Context(), &backup)
	r.Must(err)
	r.StopAll()
	build := engine.Config{NewStateMachine: fake.NewTally, StateMachineVersion: 1, StateMachineVersionMin: 1}
	for id := range r.Members {
		r.Must(os.RemoveAll(r.DirOf(id)))
		_, err := engine.Restore(engine.RefoundConfig{Dir: r.DirOf(id), Node: id, Members: r.Members, Verify: build.Verify},
			bytes.NewReader(backup.Bytes()))
		r.Must(err)
	}
	r.restart(1, 1)
	expectOnce(r.Cluster, 1, "0 to 1")
}

// A migration that fails must stop the node. A Simple that takes no snapshots must not report that one has failed, and its log
// must stay refused although the version has risen.
func TestMigrateSimple(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := io.ErrNoProgress
		r := newRetiring(t, 1, false, 0, 0, func(c *engine.Config) {
			c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
				return engine.Simple{Do: bytes.Clone, Migrate: func(int, int) error { return failure }}
			}
		})
		awaitVersion(r.Cluster, r.highest)
		r.Propose("a")
		r.StopAll()
		r.highest = 1
		if err := r.Start(1).Wait(); !errors.Is(err, failure) {
			t.Fatal(err)
		}
		r.Close()
		failure = nil
		r.restart(0, 1)
		if why := r.Nodes[1].Group(1).Status().SnapshotError; why != "" {
			t.Error(why)
		}
		r.StopAll()
		r.lowest = 1
		if _, err := r.Open(1, false, nil); !errors.Is(err, engine.ErrVersionRetired) {
			t.Error(err)
		}
	})
}

// A verified backup that Open then refuses is found out during a disaster. Both must judge every build alike.
func TestVerifyAgreesWithOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var config engine.Config
		change := func(*engine.Config) {}
		r := newRetiring(t, 1, false, 0, 2, func(c *engine.Config) {
			c.StateMachineName = "tally"
			c.Groups = 2
			change(c)
			config = *c
		})
		awaitVersion(r.Cluster, r.highest)
		r.Propose("a")
		var backup bytes.Buffer
		_, err := r.Nodes[1].Backup(t.Context(), &backup)
		r.Must(err)
		for name, build := range map[string]func(*engine.Config){
			"ok, the same":    func(*engine.Config) {},
			"ok, newer":       func(c *engine.Config) { c.StateMachineVersionMin, c.StateMachineVersion = 2, 3 },
			"ok, more groups": func(c *engine.Config) { c.Groups = 3 },
			"too old":         func(c *engine.Config) { c.StateMachineVersion = 0 },
			"too new":         func(c *engine.Config) { c.StateMachineVersionMin, c.StateMachineVersion = 3, 3 },
			"name":            func(c *engine.Config) { c.StateMachineName = "other" },
			"mode":            func(c *engine.Config) { c.Mode = paxos.ModeBasic },
			"fewer groups":    func(c *engine.Config) { c.Groups = 1 },
			"fixed groups":    func(c *engine.Config) { c.GroupsFixed = true },
			"no Load": func(c *engine.Config) {
				c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return engine.Simple{} }
			},
		} {
			r.StopAll()
			r.Must(os.RemoveAll(r.DirOf(1)))
			_, err := engine.Restore(engine.RefoundConfig{Dir: r.DirOf(1)}, bytes.NewReader(backup.Bytes()))
			r.Must(err)
			change = build
			_, opened := r.Open(1, false, nil)
			_, verified := engine.VerifyBackup(engine.RefoundConfig{Dir: t.TempDir(), Verify: config.Verify},
				bytes.NewReader(backup.Bytes()))
			if ok := strings.HasPrefix(name, "ok"); ok != (opened == nil) || ok != (verified == nil) {
				t.Errorf("%s: Open: %v; Verify: %v", name, opened, verified)
			}
		}
	})
}
