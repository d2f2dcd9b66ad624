package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/wire"
)

// TestStoreOfAnyGroupPreventsBootstrap leaves only one group's store in a directory. A node that bootstrapped there would
// have data, so its peers would not ask it to recover the votes of its lost log.
func TestStoreOfAnyGroupPreventsBootstrap(t *testing.T) {
	for g := wire.GroupID(1); g <= 3; g++ {
		l := Loader{Settings: Settings{Dir: t.TempDir(), Groups: 3}, Bootstrap: true}
		if err := l.checkFresh(); err != nil {
			t.Fatalf("an empty directory: %v", err)
		}
		dir := l.StoreDir(g)
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "store"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := l.checkFresh(); !errors.Is(err, wal.ErrHistory) {
			t.Errorf("beside the store of group %d: %v", g, err)
		}
	}
}
