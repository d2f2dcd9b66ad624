package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// TestFirstStartCutShort checks that a bootstrap interrupted before the node could participate can be repeated with the
// same settings.
func TestFirstStartCutShort(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	c.Propose("a")
	for _, join := range []bool{false, true} {
		cfg := *rig.ConfigOf(c.Nodes[1])
		cfg.Members, cfg.Bootstrap, cfg.Dir, cfg.Listener,
			cfg.Listen = map[wire.NodeID]string{1: c.Members[1], 4: "127.0.0.1:0"}, true, t.TempDir(), nil, ""
		cfg.Node, cfg.Join = 4, join
		log, err := wal.Open(rig.Settings(&cfg).WAL()) // simulate a start that only got as far as creating the log
		if err != nil {
			t.Fatal(err)
		}
		log.Close()
		for range 2 {
			n, err := engine.Open(cfg)
			if err != nil {
				t.Fatalf("joining: %v: %v", join, err)
			}
			n.Close()
		}
	}
}

// TestUnattended checks that an unattended node that lost its log or its directory recovers before it votes again, and
// that a single node with an empty directory starts only with Bootstrap.
func TestUnattended(t *testing.T) {
	testutil.Slow(t)
	c := rig.NewCluster(t, 3, true, func(cfg *engine.Config) {
		cfg.Bootstrap, cfg.Unattended = false, true
		cfg.SnapshotBytes, cfg.RetainBytes = 1<<10, 1
	})
	for i := range 20 {
		c.Propose(string(rune('a'+i)) + string(make([]byte, 100)))
	}
	c.Equal(1)
	for _, lost := range []string{"", "wal", "."} {
		id := rig.ID(c.Followers(c.Leader())[0])
		dir := rig.ConfigOf(c.Nodes[id]).Dir
		c.Stop(id)
		if lost != "" {
			if err := os.RemoveAll(filepath.Join(dir, lost)); err != nil {
				t.Fatal(err)
			}
		}
		c.Start(id)
		testcluster.Eventually(t, "the node has caught up and votes",
			func() bool { s := c.Nodes[id].Group(1).Status(); return s.Applied > 0 && s.Suspect == "" })
		if lost != "" && c.Nodes[id].Group(1).Status().Incarnation == 0 {
			t.Errorf("without %q node %d votes without having recovered", lost, id)
		}
		c.Propose("after " + lost)
		c.Equal(1)
	}

	alone := *rig.ConfigOf(c.Nodes[1])
	alone.Members, alone.Dir, alone.Listen, alone.Bootstrap, alone.Listener = map[wire.NodeID]string{1: "127.0.0.1:0"},
		t.TempDir(), "", false, nil
	alone.Rejoin = false // Open has set Rejoin if node 1 was the one that lost its log
	if _, err := engine.Open(alone); !errors.Is(err, engine.ErrAlone) {
		t.Errorf("alone, with an empty directory: %v", err)
	}
	for range 2 {
		alone.Bootstrap = true
		n, err := engine.Open(alone)
		if err != nil {
			t.Fatal(err)
		}
		testcluster.Eventually(t, "it leads", func() bool { return n.Group(1).Status().Role == "leader" })
		n.Close()
	}
}

// TestPowerLostAtBootstrap simulates a power loss when the first leader has one vote on disk and the other nodes have
// only promised. The cluster must still come up, although the others see a peer with data and have none themselves.
func TestPowerLostAtBootstrap(t *testing.T) {
	c := rig.NewCluster(t, 3, true, func(c *engine.Config) { c.Bootstrap = false }) // the logs stay empty
	configs := map[wire.NodeID]engine.Config{}
	for id, n := range c.Nodes {
		configs[id] = *rig.ConfigOf(n)
	}
	c.Close()
	first := wire.NewBallot(1, 1)
	for id, cfg := range configs {
		cfg.Bootstrap = false
		log, err := wal.Open(rig.Settings(&cfg).WAL())
		if err != nil {
			t.Fatal(err)
		}
		records := []wire.Record{wire.PromiseRecord(cfg.Cluster, 1, id, first, 0, nil)}
		if id == 1 {
			f := wire.NewNoopAccept()
			wire.SealAccept(f, cfg.Cluster, 1, id, first, 1, 0)
			vote := wire.Record{}
			if err := wire.DecodeRecord(f, &vote); err != nil {
				t.Fatal(err)
			}
			records = append(records, vote)
		}
		err = log.Replay(func(*wire.Record) error { return nil })
		if err == nil {
			_, err = log.Append(records)
		}
		if err := errors.Join(err, log.Close()); err != nil {
			t.Fatal(err)
		}
		for i := range records {
			records[i].Frame.Release()
		}
		c.Start(id)
	}
	c.Propose("a")
	c.Equal(1)
}
