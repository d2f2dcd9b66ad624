package snapshot

import (
	"io"
	"path/filepath"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestIndexHasTheNamesOnTheDisk checks that the cached file names match the directory after writes and removals. A
// stale cache would hide existing snapshots or list removed ones.
func TestIndexHasTheNamesOnTheDisk(t *testing.T) {
	dir := t.TempDir()
	write := func(fs FS, g wire.GroupID, s wire.Slot) {
		t.Helper()
		if _, _, err := Write(fs, dir, Meta{Cluster: 7, Group: g, Slot: s, Ballot: wire.NewBallot(1, 1)},
			func(w io.Writer) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	write(nil, 1, 5)
	fs := Index(nil, dir)
	same := func() {
		t.Helper()
		for g := range wire.GroupID(4) {
			known, err := listSlots(fs, dir, g)
			there, _ := listSlots(OS(), dir, g)
			if err != nil || !slices.Equal(known, there) {
				t.Fatalf("group %d: %v in the cache, %v on disk: %v", g, known, there, err)
			}
		}
	}
	same()
	for s := range wire.Slot(5) {
		write(fs, 1, 10+s)
		write(fs, 2, 20+s)
		same()
	}
	for _, do := range []error{KeepNewest(fs, dir, 1, 2), RemoveOlder(fs, dir, 2, 22), Clean(fs, dir, 1, 14)} {
		if do != nil {
			t.Fatal(do)
		}
		same()
	}
	if err := fs.Remove(filepath.Join(dir, Name(3, 1))); err == nil {
		t.Error("a file that is not there was removed")
	}
	if f, err := Latest(fs, dir, 7, 2); err != nil || f.Meta.Slot != 24 {
		t.Errorf("%+v %v", f, err)
	}
	same()
}
