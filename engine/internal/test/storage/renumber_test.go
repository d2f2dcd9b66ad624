package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/engine/kv/diskkv"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// numbers are what the clients of a group may keep.
type numbers struct {
	version uint64
	slot    wire.Slot
	epoch   wire.Ballot
}

// writeNumbers writes a key in both groups, and returns their numbers.
func writeNumbers(c *rig.Cluster) (all [2]numbers) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 30*time.Second)
	defer cancel()
	for i := range all {
		g := c.Nodes[1].Group(wire.GroupID(i + 1))
		p, err := g.Do(ctx, kv.AppendPut(nil, []byte("key"), []byte("value")))
		c.Must(err)
		result, err := kv.DecodeResult(p)
		c.Must(err)
		status := c.Equal(wire.GroupID(i + 1))
		all[i] = numbers{result.Version, status.Applied, status.Promised}
	}
	return all
}

// checkAbove writes in a recovered cluster, and fails unless its numbers are above those from before.
func checkAbove(c *rig.Cluster, before [2]numbers) [2]numbers {
	c.T.Helper()
	after := writeNumbers(c)
	for i, now := range after {
		was := before[i]
		if now.version <= was.version || now.version >= 1<<53 || now.slot <= was.slot {
			c.T.Errorf("group %d: %+v follows %+v", i+1, now, was)
		}
		if rig.ConfigOf(c.Nodes[1]).Mode == paxos.ModeMulti && now.epoch <= was.epoch {
			c.T.Errorf("group %d: epoch %v follows %v", i+1, now.epoch, was.epoch)
		}
		for d, err := range c.Nodes[1].Group(wire.GroupID(i+1)).Subscribe(c.T.Context(), was.slot+1) {
			if !errors.As(err, new(*engine.TrimmedError)) {
				c.T.Errorf("group %d: a subscriber resumes after slot %d with %v, %v", i+1, was.slot, d, err)
			}
			break
		}
	}
	return after
}

// A recovered cluster must not repeat a version, a slot or an epoch: neither one that the old cluster handed out after the
// backup, nor one of an earlier recovery. The members are restored weeks apart, and the oldest backup has an empty group.
func TestNumbersRiseAcrossRecoveries(t *testing.T) {
	for _, test := range []struct {
		nodes  int
		mode   paxos.Mode
		onDisk bool
	}{{1, paxos.ModeMulti, true}, {3, paxos.ModeMulti, false}, {3, paxos.ModeMulti, true}, {3, paxos.ModeBasic, false},
		{3, paxos.ModeFast, false}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			c := rig.NewCluster(t, test.nodes, true, func(c *engine.Config) {
				c.Mode = test.mode
				c.Groups = 2
				c.NewStateMachine = func(wire.GroupID) engine.StateMachine {
					if test.onDisk {
						return diskkv.New()
					}
					return kv.New()
				}
			})
			now := time.Now().AddDate(0, 0, -7*test.nodes*4)
			sys := datadir.OS
			sys.Jump = func(last wire.Slot) wire.Slot { return numbering.Jump(now, last) }
			restore := func(b rig.SavedBackup) {
				c.StopAll()
				for id := range c.Members {
					now = now.AddDate(0, 0, 7)
					p, err := sys.PlanRestore(engine.RefoundConfig{Dir: c.DirOf(id), Node: id, Members: c.Members}, b.Groups, b.Files)
					c.Must(err)
					c.Must(errors.Join(os.RemoveAll(c.DirOf(id)), p.Write(), p.Close()))
				}
				c.StartAll()
			}
			old := c.BackUp("old")
			seen := writeNumbers(c)
			restore(old)
			checkAbove(c, seen)
			newer := c.BackUp("newer")
			for _, b := range []rig.SavedBackup{newer, old, old} {
				seen = writeNumbers(c)
				restore(b)
				checkAbove(c, seen)
			}
			seen = writeNumbers(c)
			c.StopAll()
			c.StartAll()
			if again := writeNumbers(c); again[0].version != seen[0].version+1 {
				t.Errorf("after a restart, version %d follows %d", again[0].version, seen[0].version)
			}
		})
	}
}

// The directory from which a cluster is refounded may lack the last writes.
func TestNumbersRiseAcrossRefound(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) {
		c.Groups = 2
		c.NewStateMachine = func(wire.GroupID) engine.StateMachine { return kv.New() }
	})
	writeNumbers(c)
	c.Stop(1)
	early := copyDir(t, c.DirOf(1))
	c.Start(1)
	writeNumbers(c)
	seen := writeNumbers(c)
	c.StopAll()
	c.Must(errors.Join(os.RemoveAll(c.DirOf(1)), os.Rename(early, c.DirOf(1))))
	recovered, _ := c.Refounded(1)
	checkAbove(recovered, seen)
}

// restoreAhead restores a stopped node on a machine whose clock is ahead by the given time.
func restoreAhead(c *rig.Cluster, b rig.SavedBackup, id wire.NodeID, ahead time.Duration) {
	c.T.Helper()
	sys := datadir.OS
	sys.Jump = func(last wire.Slot) wire.Slot { return numbering.Jump(time.Now().Add(ahead), last) }
	p, err := sys.PlanRestore(engine.RefoundConfig{Dir: c.DirOf(id), Node: id, Members: c.Members}, b.Groups, b.Files)
	c.Must(err)
	c.Must(errors.Join(os.RemoveAll(c.DirOf(id)), p.Write(), p.Close()))
}

const month = 30 * 24 * time.Hour

// A restored cluster with an auxiliary must say that it waits for a main node. Once that node has been up, the auxiliary must
// stand in for it, also if the numbers are ahead of the clock.
func TestRestoreAwaitsMainNodes(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Auxiliary = []wire.NodeID{3} })
	b := c.BackUp("old")
	for _, ahead := range []time.Duration{0, month} {
		c.StopAll()
		for id := range c.Members {
			restoreAhead(c, b, id, ahead)
		}
		c.Start(1)
		c.Start(3)
		g := c.Nodes[1].Group(1)
		testcluster.Eventually(t, "the leader asks the auxiliary", func() bool { return g.Status().Engaged })
		time.Sleep(300 * time.Millisecond)
		if err := c.Nodes[1].Ready(); err == nil || !strings.Contains(err.Error(), "every main node") {
			t.Fatalf("without node 2: %v", err)
		}
		c.Start(2)
		c.Commit("with all")
		c.Stop(2)
		c.Commit("with the auxiliary")
		testcluster.Eventually(t, "node 1 is ready", func() bool { return c.Nodes[1].Ready() == nil })
	}
}

// The peers must name a node that was restored with a clock far ahead, and a second restore must repair it.
func TestRestoreWithClockAhead(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	b := c.BackUp("old")
	c.StopAll()
	c.Restore(b, 1, 2)
	restoreAhead(c, b, 3, month)
	c.StartAll()
	testcluster.Eventually(t, "node 3 is named", func() bool {
		return c.Nodes[1].Group(1).Status().BallotAhead == 3 || c.Nodes[2].Group(1).Status().BallotAhead == 3
	})
	c.Commit("without node 3")
	c.Stop(3)
	c.Restore(b, 3)
	n := c.Start(3)
	testcluster.Eventually(t, "node 3 is ready", func() bool { return n.Ready() == nil })
	c.Stop(1)
	c.Commit("with node 3")
}

func TestRestoreRefusesUnsetClock(t *testing.T) {
	c := rig.NewCluster(t, 1, true, nil)
	b := c.BackUp("old")
	sys := datadir.OS
	sys.Now = func() time.Time { return time.Now().Add(-time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))) }
	_, err := sys.PlanRestore(engine.RefoundConfig{Dir: t.TempDir()}, b.Groups, b.Files)
	if err == nil || !strings.Contains(err.Error(), "correct the clock") {
		t.Errorf("got %v", err)
	}
}
