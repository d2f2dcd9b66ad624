package recovery

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// TestWhichStoreIsTrusted checks that a node uses a store only with the checkpoint that its mark names, and overwrites
// any other only with a snapshot that is at least as new.
func TestWhichStoreIsTrusted(t *testing.T) {
	c := &Settings{Dir: t.TempDir(), Node: 1, Cluster: 7}
	if err := os.Mkdir(c.SnapDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	write := func(fs snapshot.FS, s wire.Slot, body string) {
		if _, _, err := snapshot.Write(fs, c.SnapDir(), snapshot.Meta{Cluster: 7, Group: 1, Slot: s},
			func(w io.Writer) error { _, err := io.WriteString(w, body); return err }); err != nil {
			t.Fatal(err)
		}
	}
	mark := func(node wire.NodeID) string {
		_, m, err := snapshotter.ReadCheckpoint(nil, c.SnapDir(), node, 1, 5)
		if err != nil {
			t.Fatal(err)
		}
		return m.String()
	}
	write(snapshotter.Checkpoints(nil), 5, "replaced")
	earlier := mark(1)
	write(snapshotter.Checkpoints(nil), 5, "current")
	for _, newest := range []wire.Slot{4, 5} {
		write(nil, newest, "state")
		if f, err := c.checkpointOf(1, mark(1)); f == nil || err != nil {
			t.Errorf("the node's own store is not trusted: %v", err)
		}
		for _, other := range []string{earlier, mark(2)} {
			if f, err := c.checkpointOf(1, other); f != nil || errors.As(err, new(*api.MissingError)) != (newest < 5) {
				t.Errorf("mark %q with a snapshot of slot %d: trusted: %v, %v", other, newest, f != nil, err)
			}
		}
	}
}

// TestStoreStaysAside checks that a power loss does not bring back a store that a rejoin has moved aside.
func TestStoreStaysAside(t *testing.T) {
	mem := vfs.NewMem()
	l := Loader{Settings: Settings{Dir: "/data", FS: mem}}
	if err := mem.MkdirAll(l.StoreDir(1)); err != nil {
		t.Fatal(err)
	}
	mem.WriteFile(filepath.Join(l.StoreDir(1), "db"), []byte("outdated"))
	if err := l.moveAside(1); err != nil {
		t.Fatal(err)
	}
	mem.PowerLoss(vfs.LoseAll, 1)
	if names, err := l.storeFiles(1); len(names) > 0 || err != nil {
		t.Errorf("the store has the files %v: %v", names, err)
	}
}
