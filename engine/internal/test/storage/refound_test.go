package storage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestRefounding checks that a cluster recovered from surviving nodes has all their data, ends the old sessions, and
// can restart and grow.
func TestRefounding(t *testing.T) {
	testutil.Slow(t)
	rig.ForBothStores(t, testRefounding)
}

func testRefounding(t *testing.T, store func(*engine.Config)) {
	for name, snapshots := range map[string]int64{"log": 1 << 30, "snapshot and log": 4 << 10} {
		t.Run(name, func(t *testing.T) {
			c := rig.NewCluster(t, 3, true, func(c *engine.Config) { store(c); c.SnapshotBytes, c.RetainBytes = snapshots, 1 })
			id := c.OpenSession()
			c.Retry(id, 1, 0, "a", "b", "c")
			for i := range 100 {
				c.Propose(fmt.Sprint(i))
			}
			before := c.Equal(1)
			stored := rig.Stages(c.Nodes[2].Group(1)).Applier.OnDisk() // the plan then starts from the store, as from a snapshot
			c.Close()
			d, p := c.Refounded(2, 3)
			if p.Missing != "" || p.Groups[0].Last < before.Applied ||
				(p.Groups[0].Snapshot > 0) != (snapshots == 4<<10 || stored) {
				t.Errorf("missing %q, groups %+v, applied before %d", p.Missing, p.Groups, before.Applied)
			}
			for _, cmd := range []string{"a", "17", "99"} {
				if got, err := d.Leader().Group(1).Query(context.Background(), []byte(cmd)); string(got) != "1" {
					t.Errorf("%s was executed %q times, %v", cmd, got, err)
				}
			}
			if o := rig.ProposeBlock(t, d.Leader().Group(1), id, 4, 4, "d"); o.Status != wire.StatusSessionGone {
				t.Errorf("a session of the old cluster goes on: %v", o)
			}
			if now := d.OpenSession(); now == id {
				t.Errorf("session %x was given twice", uint64(now))
			}
			after := d.Nodes[2].Group(1).Status()
			d.Stop(2)
			d.Start(2)
			testcluster.Eventually(t, "the log is applied again",
				func() bool { return d.Nodes[2].Group(1).Status().Applied >= after.Applied })
			if again := d.Equal(1); again.StateHash != after.StateHash {
				t.Errorf("after a restart the state is %s, was %s", again.StateHash, after.StateHash)
			}
			d.Grow(3)
			if got := d.Propose("z"); got != "z:1" {
				t.Errorf("the grown cluster answers %q", got)
			}
			d.Equal(1)
		})
	}
}

// TestRefoundingPlan checks that PlanRefounding rejects directories that are in use or don't belong together, and
// reports the writes that may be missing.
func TestRefoundingPlan(t *testing.T) {
	other := rig.NewCluster(t, 1, true, func(c *engine.Config) { c.Cluster = 78 })
	other.Propose("a")
	other.Close()
	c := rig.NewCluster(t, 3, true, func(*engine.Config) {})
	c.Propose("a")
	c.Equal(1)
	dir := func(c *rig.Cluster, id int) string { return filepath.Join(c.Dir, fmt.Sprint(id)) }
	refused := func(want string, from ...string) {
		t.Helper()
		if p, err := engine.PlanRefounding(engine.RefoundConfig{From: from}); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v", want, p, err)
		}
	}
	refused("in use", dir(c, 1))
	c.Close()
	refused("from different clusters", dir(c, 1), dir(other, 1))
	copied := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(copied, os.DirFS(dir(c, 1))); err != nil {
		t.Fatal(err)
	}
	refused("another directory of node 1", dir(c, 1), copied)
	refused("no data directory")
	refused(engine.ErrNoData.Error(), t.TempDir())
	p, err := engine.PlanRefounding(engine.RefoundConfig{From: []string{dir(c, 1)}, Dir: dir(c, 2)})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if !strings.Contains(p.Missing, "2, 3") {
		t.Errorf("missing: %q", p.Missing)
	}
	if err := p.Write(); err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("written over a node's directory: %v", err)
	}
}

// TestRefoundingOfChangedMembers checks that PlanRefounding reports possible data loss correctly after membership
// changes. It covers two cases: the only survivor joined later and has an incomplete Config.Members, and the only
// survivor voted for a change that was never chosen.
func TestRefoundingOfChangedMembers(t *testing.T) {
	testutil.Slow(t)
	plan := func(c *rig.Cluster, id wire.NodeID) *engine.Refounding {
		p, err := engine.PlanRefounding(engine.RefoundConfig{From: []string{filepath.Join(c.Dir, fmt.Sprint(id))},
			Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	c := rig.NewCluster(t, 3, true, func(*engine.Config) {})
	c.Propose("a")
	c.Grow(4)
	c.Grow(5)
	c.Propose("b")
	c.Equal(1)
	c.Close()
	if p := plan(c, 5); len(p.Members.Members) != 5 || !strings.Contains(p.Missing, "1, 2, 3, 4") {
		t.Errorf("members %v, missing %q", p.Members, p.Missing)
	}

	c = rig.NewCluster(t, 3, true, func(*engine.Config) {})
	c.Propose("a")
	c.Equal(1)
	cfg, at := *rig.ConfigOf(c.Nodes[1]), c.Nodes[1].Group(1).Status()
	c.Close()
	cfg.Bootstrap = false
	log, err := wal.Open(rig.Settings(&cfg).WAL())
	if err == nil {
		err = log.Replay(func(*wire.Record) error { return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	f := wire.NewMembersAccept(&wire.Membership{Members: []wire.Member{{Node: 1, Addr: c.Members[1]}}, Last: 3})
	wire.SealAccept(f, cfg.Cluster, 1, 1, wire.NewBallot(at.Ballot.Counter()+1, 1), at.LastSlot+1, at.Chosen)
	vote := wire.Record{}
	if err := wire.DecodeRecord(f, &vote); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Append([]wire.Record{vote}); err != nil {
		t.Fatal(err)
	}
	vote.Frame.Release()
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	if p := plan(c, 1); len(p.MayBeInForce()) != 2 || len(p.Members.Members) != 1 ||
		!strings.Contains(p.Missing, "2, 3") {
		t.Errorf("may be in force %v, missing %q", p.MayBeInForce(), p.Missing)
	}
}

// TestTwinCountsNowhere checks that the cluster rejects a second process running on a copy of a member's directory.
func TestTwinCountsNowhere(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(*engine.Config) {})
	c.Propose("a")
	c.Equal(1)
	c.Stop(3)
	twin := filepath.Join(t.TempDir(), "twin")
	if err := os.CopyFS(twin, os.DirFS(filepath.Join(c.Dir, "3"))); err != nil {
		t.Fatal(err)
	}
	c.Start(3)
	c.Propose("b")
	ln := testcluster.Listen(t)
	n, err := engine.Open(engine.Config{
		Node: 3, Cluster: 77, Members: c.Members, Dir: twin, NewStateMachine: fake.NewTally, Logger: c.Logger, Listener: ln,
		SegmentBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, id := range []wire.NodeID{1, 2} {
		testcluster.Eventually(t, "the copy is refused",
			func() bool { return rig.Parts(c.Nodes[id]).TCP.Stats().Rejected[transport.RejectTwin] > 0 })
	}
	c.Propose("c")
	c.Equal(1)
	if in := rig.Parts(n).TCP.Stats().Connects; in != 0 {
		t.Errorf("the copy has %d connections to members", in)
	}
}

// TestEmptiedMemberRecovers checks that a member with a wiped directory goes through recovery and then votes again.
func TestEmptiedMemberRecovers(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(*engine.Config) {})
	for i := range 20 {
		c.Propose(fmt.Sprint(i))
	}
	testcluster.Eventually(t, "every member has met the others", func() bool {
		for _, n := range c.Nodes {
			if rig.Parts(n).Admission.Registry().Own().Flags&transport.Closed == 0 {
				return false
			}
		}
		return true
	})
	c.Stop(3)
	if err := os.RemoveAll(filepath.Join(c.Dir, "3")); err != nil {
		t.Fatal(err)
	}
	n, err := c.Open(3, true, nil)
	if err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, "the node has recovered", func() bool { return n.Group(1).Metrics().Heals == 1 })
	c.Stop(1)
	c.Propose("with its vote")
}

// TestSessionsOfTwoClusters checks that a cluster that is bootstrapped again does not reuse session IDs. A client of
// the old cluster could otherwise get another client's cached replies instead of having its commands executed.
func TestSessionsOfTwoClusters(t *testing.T) {
	given := map[wire.SessionID]bool{}
	for range 2 {
		c := rig.NewCluster(t, 3, true, nil)
		testcluster.Eventually(t, "the cluster UUID is confirmed", func() bool {
			l := c.Leader()
			return l != nil && rig.Stages(l.Group(1)).Applier.UUIDConfirmed()
		})
		for range 20 {
			id := c.OpenSession()
			if given[id] {
				t.Fatalf("session %x was given twice", uint64(id))
			}
			given[id] = true
		}
		c.Close()
	}
}
