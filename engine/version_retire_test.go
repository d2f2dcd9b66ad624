package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// MigrateVersion counts each migration like a command.
func (m *tally) MigrateVersion(from, to int) error {
	m.counts[fmt.Sprint(from, " to ", to)]++
	return nil
}

// retiring is a cluster whose nodes start with the versions from lowest to highest.
type retiring struct {
	*cluster
	lowest, highest int
}

func newRetiring(t *testing.T, size int, tcp bool, lowest, highest int, base func(*Config)) *retiring {
	r := &retiring{lowest: lowest, highest: highest}
	r.cluster = newCluster(t, size, tcp, func(c *Config) {
		c.StateMachineVersionMin, c.StateMachineVersion = r.lowest, r.highest
		c.Join = int(c.Node) > size
		base(c)
	})
	return r
}

// restart restarts all nodes with another build, and waits until they have saved its version.
func (r *retiring) restart(lowest, highest int) {
	r.T.Helper()
	r.stopAll()
	r.lowest, r.highest = lowest, highest
	r.startAll()
	r.awaitVersion(highest)
	for _, n := range r.Nodes {
		for _, g := range n.groups {
			eventually(r.T, "the version is saved", func() bool { return !g.Status().VersionUnsaved })
		}
	}
}

// expectOnce checks that each of the commands or migrations has taken effect once in group g, on every running node.
func (c *cluster) expectOnce(g wire.GroupID, names ...string) {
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
	forBothStores(t, func(t *testing.T, store func(*Config)) {
		const groups = 6 // more than may write snapshots at once
		r := newRetiring(t, 3, true, 1, 1, func(c *Config) { store(c); c.Groups = groups })
		r.awaitVersion(1)
		_, err := r.Nodes[1].Group(1).Do(t.Context(), []byte("a")) // exactly once, even during an election
		r.must(err)
		r.restart(1, 3)
		r.restart(3, 3)
		for g := range wire.GroupID(groups) {
			r.expectOnce(g+1, "0 to 1", "1 to 3")
		}
		r.stopAll()
		d, _ := r.refounded(1, 2)
		d.expectOnce(1, "a", "1 to 3")
	})
}

// The peers still have the old log. An empty node that cannot execute it must get a snapshot, also once they have restarted.
func TestRetiredVersionAndEmptyNodes(t *testing.T) {
	for _, mode := range []paxos.Mode{paxos.ModeMulti, paxos.ModeBasic, paxos.ModeFast} {
		t.Run(mode.String(), func(t *testing.T) {
			withBothStores(t, func(t *testing.T, store func(*Config)) {
				rejoin := false
				r := newRetiring(t, 3, false, 0, 0, func(c *Config) { store(c); c.Mode = mode; c.Rejoin = rejoin })
				r.commit("a")
				r.restart(0, 1)
				r.lowest = 1
				r.Stop(3)
				r.must(os.RemoveAll(r.dirOf(3)))
				rejoin = true
				n := r.Start(3)
				rejoin = false
				eventually(t, "the node recovers", func() bool { r.must(n.Err()); return n.Ready() == nil })
				r.restart(1, 1)
				if mode == paxos.ModeMulti {
					r.Members[4] = "node-4"
					_, err := r.Open(4, true, nil)
					r.must(err)
					_, err = r.leader().Group(1).AddVoter(t.Context(), 4, "node-4")
					r.must(err)
				}
				r.expectOnce(1, "a", "0 to 1")
			})
		})
	}
}

// Open must refuse an old log, snapshot or store without executing it, and leave it usable for an earlier build.
func TestRetiredDataIsRefused(t *testing.T) {
	for _, version := range []int{0, 1} {
		for _, form := range []string{"log", "snapshot", "store"} {
			t.Run(fmt.Sprint(form, version), virtual(func(t *testing.T) {
				r := newRetiring(t, 1, false, 0, version, func(c *Config) {
					if form == "store" {
						onDisk(new(atomic.Int64))(c)
					}
					if c.StateMachineVersionMin > 0 { // any call panics
						c.NewStateMachine = func(wire.GroupID) StateMachine { return Simple{} }
					}
				})
				r.awaitVersion(r.highest)
				r.propose("a")
				if form == "snapshot" {
					_, err := r.Nodes[1].Group(1).Snapshot(t.Context())
					r.must(err)
				}
				r.stopAll()
				r.lowest, r.highest = 2, 2
				_, err := r.Open(1, false, nil)
				if !errors.Is(err, ErrVersionRetired) || !strings.Contains(err.Error(), fmt.Sprint("has state machine version ", version)) {
					t.Fatal(err)
				}
				r.restart(0, 2)
				r.expectOnce(1, "a", fmt.Sprint(version, " to 2"))
			}))
		}
	}
}

// A node that joins too early must stop instead of executing the old log.
func TestRetiredVersionFromPeer(t *testing.T) {
	for _, version := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			r := newRetiring(t, 1, false, 0, version, func(*Config) {})
			r.awaitVersion(r.highest)
			r.propose("a")
			r.lowest, r.highest = 2, 2
			r.Members[2] = "node-2"
			n, err := r.Open(2, true, nil)
			r.must(err)
			go r.Nodes[1].Group(1).AddReadReplica(t.Context(), 2, "node-2")
			if err := n.Wait(); !errors.Is(err, ErrVersionRetired) || n.Group(1).applier.Commands() != 0 {
				t.Error(err)
			}
		})
	}
}

// Without a handshake, a new cluster has version 0 until all members have answered. A command that it chose meanwhile would
// stop every node for good.
func TestNewClusterWithRetiredVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRetiring(t, 3, false, 2, 2, func(*Config) {})
		r.stopAll()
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
		r.must(<-done)
		r.restart(2, 2)
		r.expectOnce(1, "a", "0 to 2")
	})
}

// A state that has never executed a command suits every build, also in a backup.
func TestEmptyBackupIsNotRetired(t *testing.T) {
	r := newRetiring(t, 3, true, 0, 0, func(*Config) {})
	r.awaitUUID() // before the first slot is applied, the backup would have no snapshot
	var backup bytes.Buffer
	_, err := r.leader().Backup(t.Context(), &backup)
	r.must(err)
	r.stopAll()
	build := Config{NewStateMachine: newTally, StateMachineVersion: 1, StateMachineVersionMin: 1}
	for id := range r.Members {
		r.must(os.RemoveAll(r.dirOf(id)))
		_, err := Restore(RefoundConfig{Dir: r.dirOf(id), Node: id, Members: r.Members, Verify: build.Verify},
			bytes.NewReader(backup.Bytes()))
		r.must(err)
	}
	r.restart(1, 1)
	r.expectOnce(1, "0 to 1")
}

// A migration that fails must stop the node. A Simple that takes no snapshots must not report that one has failed, and its log
// must stay refused although the version has risen.
func TestMigrateSimple(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := io.ErrNoProgress
		r := newRetiring(t, 1, false, 0, 0, func(c *Config) {
			c.NewStateMachine = func(wire.GroupID) StateMachine {
				return Simple{Do: bytes.Clone, Migrate: func(int, int) error { return failure }}
			}
		})
		r.awaitVersion(r.highest)
		r.propose("a")
		r.stopAll()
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
		r.stopAll()
		r.lowest = 1
		if _, err := r.Open(1, false, nil); !errors.Is(err, ErrVersionRetired) {
			t.Error(err)
		}
	})
}

// A verified backup that Open then refuses is found out during a disaster. Both must judge every build alike.
func TestVerifyAgreesWithOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var config Config
		change := func(*Config) {}
		r := newRetiring(t, 1, false, 0, 2, func(c *Config) {
			c.StateMachineName = "tally"
			c.Groups = 2
			change(c)
			config = *c
		})
		r.awaitVersion(r.highest)
		r.propose("a")
		var backup bytes.Buffer
		_, err := r.Nodes[1].Backup(t.Context(), &backup)
		r.must(err)
		for name, build := range map[string]func(*Config){
			"ok, the same":    func(*Config) {},
			"ok, newer":       func(c *Config) { c.StateMachineVersionMin, c.StateMachineVersion = 2, 3 },
			"ok, more groups": func(c *Config) { c.Groups = 3 },
			"too old":         func(c *Config) { c.StateMachineVersion = 0 },
			"too new":         func(c *Config) { c.StateMachineVersionMin, c.StateMachineVersion = 3, 3 },
			"name":            func(c *Config) { c.StateMachineName = "other" },
			"mode":            func(c *Config) { c.Mode = paxos.ModeBasic },
			"fewer groups":    func(c *Config) { c.Groups = 1 },
			"fixed groups":    func(c *Config) { c.GroupsFixed = true },
			"no Load":         func(c *Config) { c.NewStateMachine = func(wire.GroupID) StateMachine { return Simple{} } },
		} {
			r.stopAll()
			r.must(os.RemoveAll(r.dirOf(1)))
			_, err := Restore(RefoundConfig{Dir: r.dirOf(1)}, bytes.NewReader(backup.Bytes()))
			r.must(err)
			change = build
			_, opened := r.Open(1, false, nil)
			_, verified := VerifyBackup(RefoundConfig{Dir: t.TempDir(), Verify: config.Verify}, bytes.NewReader(backup.Bytes()))
			if ok := strings.HasPrefix(name, "ok"); ok != (opened == nil) || ok != (verified == nil) {
				t.Errorf("%s: Open: %v; Verify: %v", name, opened, verified)
			}
		}
	})
}
