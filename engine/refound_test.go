package engine

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testlong"
	"github.com/paxbench/paxbench/wire"
)

// refounded creates a single-node cluster from the directories of the given stopped nodes, and starts it.
func (c *cluster) refounded(from ...wire.NodeID) (*cluster, *Refounding) {
	c.T.Helper()
	to := filepath.Join(c.T.TempDir(), "new")
	rc := RefoundConfig{Dir: to, NewStore: newDiskTally}
	for _, id := range from {
		rc.From = append(rc.From, filepath.Join(c.Dir, fmt.Sprint(id)))
	}
	p, err := PlanRefounding(rc)
	if err != nil {
		c.T.Fatal(err)
	}
	defer p.Close()
	if err := p.Write(); err != nil {
		c.T.Fatal(err)
	}
	ln := testcluster.Listen(c.T)
	d := &cluster{logger: c.logger, config: func(cfg *Config) {
		c.config(cfg)
		if cfg.Node == from[0] {
			cfg.Dir = to
		}
	}}
	d.Cluster = &testcluster.Cluster[*Node]{
		T: c.T, Dir: filepath.Dir(to), Members: map[wire.NodeID]string{from[0]: ln.Addr().String()},
		Nodes: map[wire.NodeID]*Node{}, Boot: d.boot,
	}
	c.T.Cleanup(d.Close)
	if _, err := d.Open(from[0], false, ln); err != nil {
		c.T.Fatal(err)
	}
	return d, p
}

// TestRefounding checks that a cluster recovered from surviving nodes has all their data, ends the old sessions, and
// can restart and grow.
func TestRefounding(t *testing.T) {
	testlong.Slow(t)
	forBothStores(t, testRefounding)
}

func testRefounding(t *testing.T, store func(*Config)) {
	for name, snapshots := range map[string]int64{"log": 1 << 30, "snapshot and log": 4 << 10} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, true, func(c *Config) { store(c); c.SnapshotBytes, c.RetainBytes = snapshots, 1 })
			id := c.openSession()
			c.retry(id, 1, 0, "a", "b", "c")
			for i := range 100 {
				c.propose(fmt.Sprint(i))
			}
			before := c.equal(1)
			stored := c.Nodes[2].Group(1).applier.OnDisk() // the plan then starts from the store, as from a snapshot
			c.Close()
			d, p := c.refounded(2, 3)
			if p.Missing != "" || p.Groups[0].Last < before.Applied ||
				(p.Groups[0].Snapshot > 0) != (snapshots == 4<<10 || stored) {
				t.Errorf("missing %q, groups %+v, applied before %d", p.Missing, p.Groups, before.Applied)
			}
			for _, cmd := range []string{"a", "17", "99"} {
				if got, err := d.leader().Group(1).Query(context.Background(), []byte(cmd)); string(got) != "1" {
					t.Errorf("%s was executed %q times, %v", cmd, got, err)
				}
			}
			if o := proposeBlock(t, d.leader().Group(1), id, 4, 4, "d"); o.Status != wire.StatusSessionGone {
				t.Errorf("a session of the old cluster goes on: %v", o)
			}
			if now := d.openSession(); now == id {
				t.Errorf("session %x was given twice", uint64(now))
			}
			after := d.Nodes[2].Group(1).Status()
			d.Stop(2)
			d.Start(2)
			eventually(t, "the log is applied again",
				func() bool { return d.Nodes[2].Group(1).Status().Applied >= after.Applied })
			if again := d.equal(1); again.StateHash != after.StateHash {
				t.Errorf("after a restart the state is %s, was %s", again.StateHash, after.StateHash)
			}
			d.grow(3)
			if got := d.propose("z"); got != "z:1" {
				t.Errorf("the grown cluster answers %q", got)
			}
			d.equal(1)
		})
	}
}

// grow starts node id with Config.Join and adds it to the cluster.
func (c *cluster) grow(id wire.NodeID) {
	c.T.Helper()
	ln := testcluster.Listen(c.T)
	initialMembers, config := c.Members, c.config
	c.config = func(cfg *Config) {
		config(cfg)
		if cfg.Node == id { // the new node knows only one member
			first := slices.Min(slices.Collect(maps.Keys(initialMembers)))
			cfg.Join, cfg.Members = true, map[wire.NodeID]string{first: initialMembers[first], id: ln.Addr().String()}
		} else if !cfg.Join {
			cfg.Members = initialMembers
		}
	}
	c.Members = map[wire.NodeID]string{id: ln.Addr().String()}
	for n, a := range initialMembers {
		c.Members[n] = a
	}
	if _, err := c.Open(id, true, ln); err != nil {
		c.T.Fatal(err)
	}
	eventually(c.T, "a node is added", func() bool {
		err := c.leader().Group(1).ChangeMembers(context.Background(),
			paxos.Change{Add: wire.Member{Node: id, Addr: ln.Addr().String()}})
		return err == nil || strings.Contains(err.Error(), "member already")
	})
}

// TestRefoundingPlan checks that PlanRefounding rejects directories that are in use or don't belong together, and
// reports the writes that may be missing.
func TestRefoundingPlan(t *testing.T) {
	other := newCluster(t, 1, true, func(c *Config) { c.Cluster = 78 })
	other.propose("a")
	other.Close()
	c := newCluster(t, 3, true, func(*Config) {})
	c.propose("a")
	c.equal(1)
	dir := func(c *cluster, id int) string { return filepath.Join(c.Dir, fmt.Sprint(id)) }
	refused := func(want string, from ...string) {
		t.Helper()
		if p, err := PlanRefounding(RefoundConfig{From: from}); err == nil || !strings.Contains(err.Error(), want) {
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
	refused(ErrNoData.Error(), t.TempDir())
	p, err := PlanRefounding(RefoundConfig{From: []string{dir(c, 1)}, Dir: dir(c, 2)})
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
	testlong.Slow(t)
	plan := func(c *cluster, id wire.NodeID) *Refounding {
		p, err := PlanRefounding(RefoundConfig{From: []string{filepath.Join(c.Dir, fmt.Sprint(id))}, Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	c := newCluster(t, 3, true, func(*Config) {})
	c.propose("a")
	c.grow(4)
	c.grow(5)
	c.propose("b")
	c.equal(1)
	c.Close()
	if p := plan(c, 5); len(p.Members.Members) != 5 || !strings.Contains(p.Missing, "1, 2, 3, 4") {
		t.Errorf("members %v, missing %q", p.Members, p.Missing)
	}

	c = newCluster(t, 3, true, func(*Config) {})
	c.propose("a")
	c.equal(1)
	cfg, at := c.Nodes[1].c, c.Nodes[1].Group(1).Status()
	c.Close()
	cfg.Bootstrap = false
	log, err := wal.Open(cfg.wal())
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
	c := newCluster(t, 3, true, func(*Config) {})
	c.propose("a")
	c.equal(1)
	c.Stop(3)
	twin := filepath.Join(t.TempDir(), "twin")
	if err := os.CopyFS(twin, os.DirFS(filepath.Join(c.Dir, "3"))); err != nil {
		t.Fatal(err)
	}
	c.Start(3)
	c.propose("b")
	ln := testcluster.Listen(t)
	n, err := Open(Config{
		Node: 3, Cluster: 77, Members: c.Members, Dir: twin, NewStateMachine: newTally, Logger: c.logger, Listener: ln,
		SegmentBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, id := range []wire.NodeID{1, 2} {
		eventually(t, "the copy is refused",
			func() bool { return c.Nodes[id].tcp.Stats().Rejected[transport.RejectTwin] > 0 })
	}
	c.propose("c")
	c.equal(1)
	if in := n.tcp.Stats().Connects; in != 0 {
		t.Errorf("the copy has %d connections to members", in)
	}
}

// TestEmptiedMemberRecovers checks that a member with a wiped directory goes through recovery and then votes again.
func TestEmptiedMemberRecovers(t *testing.T) {
	c := newCluster(t, 3, true, func(*Config) {})
	for i := range 20 {
		c.propose(fmt.Sprint(i))
	}
	eventually(t, "every member has met the others", func() bool {
		for _, n := range c.Nodes {
			if n.admission.Registry().Own().Flags&transport.Closed == 0 {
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
	eventually(t, "the node has recovered", func() bool { return n.Group(1).Metrics().Heals == 1 })
	c.Stop(1)
	c.propose("with its vote")
}

// TestSessionsOfTwoClusters checks that a cluster that is bootstrapped again does not reuse session IDs. A client of
// the old cluster could otherwise get another client's cached replies instead of having its commands executed.
func TestSessionsOfTwoClusters(t *testing.T) {
	given := map[wire.SessionID]bool{}
	for range 2 {
		c := newCluster(t, 3, true, nil)
		eventually(t, "the cluster UUID is confirmed", func() bool {
			l := c.leader()
			return l != nil && l.Group(1).applier.UUIDConfirmed()
		})
		for range 20 {
			id := c.openSession()
			if given[id] {
				t.Fatalf("session %x was given twice", uint64(id))
			}
			given[id] = true
		}
		c.Close()
	}
}
