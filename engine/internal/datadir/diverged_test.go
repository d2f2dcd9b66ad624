package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/paxbench/paxbench/internal/remedy"
)

// divergedDir returns the directory of a node that has stopped with ErrDiverged. Both groups have a store.
func divergedDir(t *testing.T) *testDir {
	d := twoGroups(t)
	d.addStore(1, nil)
	d.addStore(2, nil)
	d.must(d.WriteMarker(DivergedFile, ""))
	return d
}

// TestDivergedDataIsSetAside checks that a rejoin keeps no part of a diverged state in use, and deletes none.
func TestDivergedDataIsSetAside(t *testing.T) {
	d := divergedDir(t)
	d.Groups = 4 // the third has no store
	d.addStore(4, nil)
	d.snapshot(nil, 3, 5, 0)
	want, err := d.snapFS().List(d.SnapDir())
	d.must(err)
	for i := range want {
		want[i] += "~2" + asideSuffix // the directory gets an older file below
	}
	for _, name := range []string{"lost+found", "older" + asideSuffix} {
		d.must(os.Mkdir(filepath.Join(d.SnapDir(), name), 0o700))
		want = append(want, name)
	}
	d.fail("syncdir", d.StoreDir(3), syscall.ENOENT)
	d.must(d.loader(Loader{}).discardDiverged())

	got, err := d.snapFS().List(d.SnapDir())
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the snapshots are %v, want %v: %v", got, want, err)
	}
	d.expect(Loader{}, remedy.Lost)
}

// TestWhenDivergedDataStays checks that only the stopped owner of a diverged directory sets it aside, even if parts are
// missing. The marker must stay as long as any of the data does.
func TestWhenDivergedDataStays(t *testing.T) {
	for name, c := range map[string]struct {
		edit  func(*testDir)
		stays bool
	}{
		"complete":        {edit: func(*testDir) {}},
		"no snapshots":    {edit: func(d *testDir) { d.must(os.RemoveAll(d.SnapDir())) }},
		"no identity":     {edit: func(d *testDir) { d.must(d.mem.Remove(filepath.Join(d.WALDir(), "identity"))) }},
		"no log":          {edit: (*testDir).removeLog},
		"the node runs":   {(*testDir).holdLog, true},
		"another node":    {func(d *testDir) { d.Node = 2 }, true},
		"another cluster": {func(d *testDir) { d.Cluster = 8 }, true},
	} {
		d := divergedDir(t)
		c.edit(d)
		err := d.loader(Loader{NewStateMachine: d.machine}).rejoin()
		if marked, _ := d.HasMarker(DivergedFile); marked != c.stays {
			t.Errorf("%s: the marker exists: %v: %v", name, marked, err)
		}
		for g := range d.stores {
			if slot := d.lastCommit(g); (slot > 0) != c.stays {
				t.Errorf("%s: group %d has the checkpoint of slot %d", name, g, slot)
			}
			if files, _ := d.storeFiles(g); (len(files) > 0) != c.stays {
				t.Errorf("%s: the store of group %d has the files %v", name, g, files)
			}
		}
	}
}

// removeLog moves a diverged node to the real file system, and leaves its log behind.
func (d *testDir) removeLog() {
	d.FS = nil
	d.must(d.WriteMarker(DivergedFile, ""))
}
