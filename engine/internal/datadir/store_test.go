package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/memfs"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/remedy"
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
	mem := memfs.New()
	l := Loader{Settings: Settings{Dir: "/data", FS: mem}}
	if err := mem.MkdirAll(l.StoreDir(1)); err != nil {
		t.Fatal(err)
	}
	mem.WriteFile(filepath.Join(l.StoreDir(1), "db"), []byte("outdated"))
	if err := l.moveAside(1); err != nil {
		t.Fatal(err)
	}
	mem.PowerLoss(memfs.LoseAll, 1)
	if names, err := l.storeFiles(1); len(names) > 0 || err != nil {
		t.Errorf("the store has the files %v: %v", names, err)
	}
}

// TestWhichErrorIsDamage checks that a store that merely cannot be opened is not reported as damaged, and so replaced.
func TestWhichErrorIsDamage(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {errCorrupt, io.ErrUnexpectedEOF, syscall.EIO, syscall.ENOENT},
		false: {api.ErrStoreLocked, snapshot.ErrVersion, fs.ErrPermission, syscall.EACCES, syscall.EROFS, syscall.ESTALE,
			syscall.ENOTCONN, syscall.EMFILE, syscall.ENOSPC},
	} {
		for _, why := range errs {
			if err := new(Settings).unusableStore(1, fmt.Errorf("open: %w", why)); isDamage(err) != want || !errors.Is(err, why) {
				t.Errorf("%v: got %v", why, err)
			}
		}
	}
}

// checkpoint returns the path of the only checkpoint, in a directory without snapshots.
func (d *testDir) checkpoint() string {
	paths, err := filepath.Glob(filepath.Join(d.SnapDir(), "*"))
	d.must(err)
	return paths[0]
}

// TestWhatIsAtFault checks which part a start blames if a store of slot 5 does not fit its directory. A fault of the store
// costs no votes, but an unattended node gives up its log after a loss.
func TestWhatIsAtFault(t *testing.T) {
	markOf := func(s wire.Slot) func(*testDir) {
		return func(d *testDir) {
			d.stores[1] = fakeStore{mark: snapshotter.Mark{Cluster: 7, Node: 1, Group: 1, Slot: s}.String()}
		}
	}
	for want, cases := range map[string]map[string]func(*testDir){
		"the store": {
			"older store":        markOf(4),
			"earlier cluster":    markOf(5),
			"empty store":        func(d *testDir) { d.stores[1] = fakeStore{} },
			"damaged checkpoint": func(d *testDir) { d.damage(d.checkpoint()) },
			"started in memory":  func(d *testDir) { clear(d.stores) },
		},
		"a loss": {
			"newer store": markOf(6),
			"empty store, damaged snapshot": func(d *testDir) {
				d.stores[1] = fakeStore{}
				d.damage(d.snapshot(nil, 1, 5, 0))
			},
			"in memory since, without a snapshot": func(d *testDir) {
				clear(d.stores)
				d.trim(1, 6)
			},
		},
		"neither": {
			"denied checkpoint":           func(d *testDir) { d.failOpen(d.checkpoint(), syscall.EACCES) },
			"checkpoint of a later build": func(d *testDir) { d.raiseVersion(d.checkpoint()) },
		},
	} {
		for name, edit := range cases {
			d := twoGroups(t)
			d.addStore(1, nil)
			d.trim(1, 5)
			edit(d)
			if want == "neither" {
				d.snapshot(nil, 1, 5, 0) // it must not overwrite the store
			}
			err := d.start(Loader{}).err
			got := "neither"
			if IsLoss(err) {
				got = "a loss"
			} else if isDamage(err) {
				got = "the store"
			}
			if err == nil || got != want {
				t.Errorf("%s: blames %s, want %s: %v", name, got, want, err)
			}
		}
	}
}

// TestDeletedStoreIsReported checks that the operator hears of a store that a start has rebuilt, in any group.
func TestDeletedStoreIsReported(t *testing.T) {
	inEachGroup(t, "deleted", func(t *testing.T, d *testDir, g wire.GroupID) {
		d.addStore(3-g, nil)
		d.stores[g] = fakeStore{}
		d.snapshot(snapshotter.Checkpoints(nil), g, 5, 0)
		if found := d.expect(Loader{}, remedy.Intact).OpenRepairs(false).Found(); len(found) != 1 {
			t.Errorf("the repairs are %v", found)
		}
	})
}

// rottenStore opens, but the last of the four steps of its check finds damage.
type rottenStore struct{ fakeStore }

func (rottenStore) Check(from []byte) ([]byte, error) {
	if len(from) == 3 {
		return nil, errCorrupt
	}
	return append(from, 0), nil
}

// TestCheckStoresReadsEverything checks that a store is called intact only if all of it was read while no node runs.
func TestCheckStoresReadsEverything(t *testing.T) {
	inEachGroup(t, "damaged", func(t *testing.T, d *testDir, g wire.GroupID) {
		d.stores[g] = rottenStore{d.addStore(g, nil)}
		d.addStore(3-g, nil)
		intact, err := CheckStores(d.Settings, d.machine)
		if !errors.Is(err, errCorrupt) || !slices.Equal(intact, []string{d.StoreDir(3 - g)}) {
			t.Errorf("intact: %v: %v", intact, err)
		}
		d.holdLog() // the check must have released it
	})
	for name, obstacle := range map[string]func(*testDir){
		"the node runs": (*testDir).holdLog,
		"no identity":   func(d *testDir) { d.must(d.mem.Remove(filepath.Join(d.WALDir(), "identity"))) },
		"no log":        func(d *testDir) { d.FS = nil },
		"denied store":  func(d *testDir) { d.fail("list", d.StoreDir(1), syscall.EACCES) },
	} {
		d := twoGroups(t)
		d.append(recordOf(wire.KindAccept, 1, 1, 1, 0, emptyBatch()))
		d.stores[1] = fakeStore{}
		obstacle(d)
		if _, err := CheckStores(d.Settings, d.machine); err == nil || isDamage(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestPartlyMovedStore checks that moving one file does not hide the failure to move another. The node would open the rest.
func TestPartlyMovedStore(t *testing.T) {
	for _, name := range []string{"db", "index"} {
		d := newTestDir(t, 3)
		d.addStore(1, nil)
		d.fail("rename", filepath.Join(d.StoreDir(1), name), syscall.EACCES)
		if err := d.loader(Loader{}).moveAside(1); !errors.Is(err, syscall.EACCES) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
