package requests

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/wire"
)

// backupOf writes a key and returns a follower's backup, and the leader's epoch.
func backupOf(t *testing.T, machine func(wire.GroupID) engine.StateMachine) ([]byte, wire.Ballot) {
	c := newGrowing(t, machine)
	defer c.Close()
	leader, follower := c.roles()
	if _, err := c.Nodes[leader].Group(1).Do(t.Context(), kv.AppendPut(nil, []byte("k"), []byte("kept"))); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := c.Nodes[follower].Backup(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes(), c.Nodes[leader].Group(1).Status().Ballot
}

// TestRestoreFile restores a backup as a cluster of one node and of three. Every node must have the write, and the
// epoch must exceed the old one by the margin.
func TestRestoreFile(t *testing.T) { eachMachine(t, testRestoreFile) }

func testRestoreFile(t *testing.T, machine func(wire.GroupID) engine.StateMachine) {
	file, epoch := backupOf(t, machine)
	const margin = 1000
	for _, size := range []int{1, 3} {
		c := testcluster.New(t, size, false, func(s testcluster.NodeConfig) (*engine.Node, error) {
			rc := engine.RefoundConfig{Dir: s.Dir, Node: s.Node, EpochMargin: margin}
			if size > 1 {
				rc.Members = s.Members
			}
			r, err := engine.Restore(rc, bytes.NewReader(file))
			if err != nil {
				return nil, err
			}
			return engine.Open(engine.Config{Node: r.Node, Cluster: r.Cluster, Members: s.Members, Dir: s.Dir,
				Transport: s.Transport, SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
				NewStateMachine: machine})
		})
		for id, n := range c.Nodes {
			body, err := n.Group(1).Read(t.Context(), kv.AppendQueryGet(nil, []byte("k")))
			if a, _ := kv.DecodeGetAnswer(body); err != nil || string(a.Value) != "kept" {
				t.Errorf("node %d of %d holds %q: %v", id, size, a.Value, err)
			}
			if now := n.Group(1).Status().Ballot; now.Counter() <= epoch.Counter()+margin {
				t.Errorf("node %d of %d: epoch %v after %v", id, size, now, epoch)
			}
		}
		c.Close()
	}
}

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// TestRestoreFileRefuses checks that a bad backup leaves nothing behind, that existing data is never touched, and that
// no node starts from an interrupted restore.
func TestRestoreFileRefuses(t *testing.T) { eachMachine(t, testRestoreFileRefuses) }

func testRestoreFileRefuses(t *testing.T, machine func(wire.GroupID) engine.StateMachine) {
	file, _ := backupOf(t, machine)
	rc := engine.RefoundConfig{Dir: filepath.Join(t.TempDir(), "new"), Node: 1}
	flipped := bytes.Clone(file)
	flipped[3*512+60] ^= 1 // in the snapshot, which follows two tar headers and the description
	for name, bad := range map[string]io.Reader{
		"empty": strings.NewReader(""), "text": strings.NewReader(strings.Repeat("text", 1000)),
		"cut short": bytes.NewReader(file[:len(file)-2048]), "damaged": bytes.NewReader(flipped),
		"unreadable": io.MultiReader(bytes.NewReader(file[:1600]), iotest.ErrReader(io.ErrClosedPipe)),
	} {
		_, err := engine.Restore(rc, bad)
		if _, left := os.Stat(rc.Dir); err == nil || !errors.Is(left, os.ErrNotExist) {
			t.Fatalf("%s: got %v, and the directory: %v", name, err, left)
		}
	}

	// A copy of the directory halfway through is what a crash would leave.
	crashed := filepath.Join(t.TempDir(), "crashed")
	halfway := readerFunc(func([]byte) (int, error) {
		if err := os.CopyFS(crashed, os.DirFS(rc.Dir)); err != nil {
			t.Error(err)
		}
		return 0, io.EOF
	})
	if _, err := engine.Restore(rc, io.MultiReader(bytes.NewReader(file[:1600]), halfway,
		bytes.NewReader(file[1600:]))); err != nil {
		t.Fatal(err)
	}
	if _, err := rig.OpenSimple(crashed, io.Discard, machine(1)); err == nil ||
		!strings.Contains(err.Error(), "incomplete") {
		t.Errorf("Open after a crash: %v", err)
	}
	rc.Dir = crashed
	if _, err := engine.Restore(rc, bytes.NewReader(file)); err != nil {
		t.Errorf("Restore after a crash: %v", err)
	}

	before, _ := os.ReadDir(crashed)
	_, err := engine.Restore(rc, bytes.NewReader(file))
	if after, _ := os.ReadDir(crashed); err == nil || !strings.Contains(err.Error(), "not empty") ||
		len(after) != len(before) {
		t.Errorf("a second Restore: %v; %d entries before and %d after", err, len(before), len(after))
	}
}
