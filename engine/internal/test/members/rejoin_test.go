package members

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// TestLostLogReliesOnSnapshot rejoins a node that lost its log but kept its snapshots, and then corrupts the snapshots.
// The node must refuse to start. Its new log is intact but lacks the snapshots' slots, so it would vote in them as if
// for the first time.
func TestLostLogReliesOnSnapshot(t *testing.T) { synctest.Test(t, testLostLogReliesOnSnapshot) }

func testLostLogReliesOnSnapshot(t *testing.T) {
	rejoin := false
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.Rejoin = rejoin
	})
	const id = wire.NodeID(2)
	c.Fill(c.Nodes[id], 1)
	c.Stop(id)
	if err := os.RemoveAll(filepath.Join(c.Dir, "2", "wal")); err != nil {
		t.Fatal(err)
	}
	rejoin = true
	n := c.Start(id)
	rejoin = false
	testcluster.Eventually(t, "node 2 has recovered", func() bool { return n.Group(1).Status().Suspect == "" })
	c.Stop(id)
	snaps := filepath.Join(c.Dir, "2", "snap")
	files, err := os.ReadDir(snaps)
	if err != nil || len(files) == 0 {
		t.Fatalf("snapshots: %v %v", files, err)
	}
	for _, f := range files {
		name := filepath.Join(snaps, f.Name())
		p, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		p[len(p)/2] ^= 1
		if err := os.WriteFile(name, p, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var missing *engine.MissingError
	if _, err := c.Open(id, false, nil); !errors.As(err, &missing) || missing.Trimmed == 0 {
		t.Errorf("started without the slots of its snapshots: %v", err)
	}
}

// TestUnopenableFilesAreNotLost hides each kind of file behind a loop of symbolic links, which stops root too. The node must
// name that error and keep its log, even with Rejoin.
func TestUnopenableFilesAreNotLost(t *testing.T) { synctest.Test(t, testUnopenableFilesAreNotLost) }

func testUnopenableFilesAreNotLost(t *testing.T) {
	rejoin := false
	c := rig.NewCluster(t, 3, false, func(c *engine.Config) {
		rig.SmallSnapshots(c)
		c.Rejoin = rejoin
	})
	c.Fill(c.Leader(), 4)
	c.Trimmed(1)
	c.Stop(2)
	glob := func(pattern string) []string {
		names, _ := filepath.Glob(filepath.Join(c.Dir, "2", pattern))
		return names
	}
	segments := glob("wal/seg-*")
	hidden := t.TempDir()
	for _, names := range [][]string{glob("snap/snap-*"), glob("wal/identity"), segments[:1], segments[len(segments)-1:]} {
		for _, name := range names {
			if err := errors.Join(os.Rename(name, filepath.Join(hidden, filepath.Base(name))),
				os.Symlink(name, name)); err != nil {
				t.Fatal(err)
			}
		}
		for _, rejoin = range []bool{false, true} {
			_, err := c.Open(2, false, nil)
			isLoss := errors.As(err, new(*engine.MissingError)) || errors.As(err, new(*wal.CorruptError))
			if aside := glob("*/*.lost"); !errors.Is(err, syscall.ELOOP) || isLoss || aside != nil {
				t.Fatalf("%v with Rejoin %v: set aside %v; error: %v", names, rejoin, aside, err)
			}
		}
		for _, name := range names {
			if err := os.Rename(filepath.Join(hidden, filepath.Base(name)), name); err != nil {
				t.Fatal(err)
			}
		}
	}
	rejoin = false
	if why := c.Start(2).Group(1).Status().Suspect; why != "" {
		t.Errorf("with its files back, the node recovers: %s", why)
	}
}
