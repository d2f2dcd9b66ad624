package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/datadir"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
)

// copyDir returns a copy of a data directory, without the named entries.
func copyDir(t *testing.T, dir string, without ...string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	err := os.CopyFS(to, os.DirFS(dir))
	for _, name := range without {
		err = errors.Join(err, os.RemoveAll(filepath.Join(to, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// planOf plans a recovery from the given directories, and returns the plan's Missing field. If planning fails, it
// returns the error message instead.
func planOf(from ...string) string {
	p, err := engine.PlanRefounding(engine.RefoundConfig{From: from})
	if err != nil {
		return err.Error()
	}
	defer p.Close()
	return p.Missing
}

// TestRefoundingOfTwoBootstraps checks that the directories of two clusters with the same ID and members are not
// merged. That must also hold for copies without the identity file, and for clusters without a UUID.
func TestRefoundingOfTwoBootstraps(t *testing.T) {
	testutil.Slow(t)
	for _, tcp := range []bool{true, false} { // without TCP, there is no handshake and no UUID
		var dirs []string
		for i, command := range []string{"old", "new"} {
			c := rig.NewCluster(t, 3, tcp, nil)
			if tcp {
				waitConfirmed(c)
			}
			for range 3 {
				c.Propose(command)
			}
			c.Equal(1)
			c.Close()
			dirs = append(dirs, c.DirOf(wire.NodeID(i+1)))
		}
		want := map[bool]string{true: "their cluster UUIDs are", false: "different values in slot"}[tcp]
		for _, from := range [][]string{dirs, {dirs[0], copyDir(t, dirs[1], datadir.IdentityFile)}} {
			if got := planOf(from...); !strings.Contains(got, "from different clusters") || !strings.Contains(got, want) {
				t.Errorf("want %q, got %q", want, got)
			}
		}
	}
}

// TestRefoundingOfDoubtfulDirectories checks that a plan does not claim to be complete if it relies on a directory that
// may have lost votes.
func TestRefoundingOfDoubtfulDirectories(t *testing.T) {
	c := rig.NewCluster(t, 3, true, nil)
	waitConfirmed(c)
	c.Propose("a")
	c.Equal(1)
	first := rig.Parts(c.Nodes[2]).Admission.Registry().Own()
	c.StopAll()
	older := copyDir(t, c.DirOf(2))
	c.StartAll()
	c.Propose("b")
	testcluster.Eventually(t, "node 3 has recorded node 2's start", func() bool { // that can take a poll after the handshake
		return rig.Parts(c.Nodes[3]).Admission.Registry().IdentityFor(2, first).Flags&transport.Older != 0
	})
	c.Equal(1)
	c.Stop(3)
	c.Propose("precious")
	c.StopAll()

	damaged := copyDir(t, c.DirOf(2))
	rep, err := wal.Inspect(filepath.Join(damaged, "wal"), nil)
	if err != nil {
		t.Fatal(err)
	}
	last := rep.Segments[len(rep.Segments)-1]
	p, err := os.ReadFile(last.File)
	if err != nil {
		t.Fatal(err)
	}
	p[len(bytes.TrimRight(p[:last.Used], "\x00"))-1] ^= 0x80
	if err := errors.Join(os.WriteFile(last.File, p, 0o600), os.Rename(c.DirOf(2), c.DirOf(2)+".intact")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Open(2, true, nil); err != nil {
		t.Fatal(err)
	}
	c.Close()

	if got := planOf(c.DirOf(2)+".intact", c.DirOf(3)); got != "" {
		t.Errorf("intact directories: %s", got)
	}
	for dir, want := range map[string]string{
		damaged: "torn or damaged", older: "older copy", c.DirOf(2): "remembers it on a different data directory",
		copyDir(t, c.DirOf(2), datadir.IdentityFile): "holds no votes",
	} {
		if got := planOf(dir, c.DirOf(3)); !strings.Contains(got, want) {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}

// TestRefoundingOfExplicitMajority configures quorums of three in a cluster of four, and then removes a node. The
// quorums shrink to two of three, so a single directory may lack acknowledged writes. The recovery plan must use the
// smaller quorum and report that.
func TestRefoundingOfExplicitMajority(t *testing.T) {
	c := rig.NewCluster(t, 4, true, func(c *engine.Config) { c.Quorums = paxos.Quorums{Prepare: 3, Accept: 3} })
	waitConfirmed(c)
	c.Must(c.Change(paxos.Change{Remove: 4}))
	c.Stop(4)
	testcluster.Eventually(t, "node 3 has left the old configuration", func() bool {
		c.Propose("a")
		return len(c.Nodes[3].Group(1).Members()) == 1 && c.Nodes[3].Group(1).Status().Needed == 2
	})
	c.Stop(3)
	c.Propose("precious")
	c.Close()
	if got := planOf(c.DirOf(3)); !strings.Contains(got, "3 members and a quorum of 2") {
		t.Errorf("the plan says that this is missing: %q", got)
	}
}

// A node starts beside a damaged snapshot if its log has every slot. Its directory may be the last copy of the data, so a
// recovery must accept it too.
func TestRefoundingPassesOverDamagedSnapshot(t *testing.T) {
	c := rig.NewCluster(t, 1, false, nil)
	c.Propose("precious")
	c.Close()
	withDamaged := func(s wire.Slot) string {
		dir := copyDir(t, c.DirOf(1))
		c.Must(os.MkdirAll(filepath.Join(dir, "snap"), 0o700))
		c.Must(os.WriteFile(filepath.Join(dir, "snap", snapshot.Name(1, s)), []byte("damaged"), 0o600))
		return dir
	}
	if got := planOf(withDamaged(1)); got != "" {
		t.Error(got)
	}
	if got := planOf(withDamaged(1000)); !strings.Contains(got, "log ends before") {
		t.Errorf("with a snapshot beyond the log: %q", got)
	}
}
