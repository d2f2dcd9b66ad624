package diskkv

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/aligned"
	"go.uber.org/atomic"
)

// New keys must not read the blocks of the last level. A read that fails must not make a key absent, and no iterator may
// outlive its batch, because it would keep tables from being removed.
func TestNewKeysReadNoBlocks(t *testing.T) {
	t.Parallel()
	const keys = 2000
	var reads aligned.Int64
	var broken atomic.Bool
	disk, db := openInMemory(t, func(op errorfs.Op, _ string) error {
		if op != errorfs.OpFileReadAt {
			return nil
		} else if broken.Load() {
			return syscall.EIO
		}
		reads.Add(1)
		return nil
	})
	puts := func(suffix string) (cmds [][]byte) {
		for i := range keys {
			cmds = append(cmds, kv.AppendPut(nil, fmt.Append(nil, i, suffix), make([]byte, 400)))
		}
		return cmds
	}
	apply(disk, 1, puts("old")...)
	must(0, commit(disk, 1))
	must(0, db.db.Compact([]byte{0}, []byte{0xff}, false))
	must(0, disk.Close())
	must(disk.Open("store"))
	reads.Store(0)
	apply(disk, 2, puts("new")...)
	if n := reads.Load(); n > keys/40 || db.lookups.iterator != nil { // the old keys fill a block for each ten
		t.Errorf("%d new keys took %d reads, and left the iterator %p", keys, n, db.lookups.iterator)
	}

	db.BeginBatch(1 << 40)
	if db.lookups.filtered {
		t.Error("the store would read filters that do not fit into its cache")
	}
	db.BeginBatch(keys)
	defer db.EndBatch()
	broken.Store(true)
	for i := range keys {
		db.lookups.absent = true
		if value, err := db.Get(nil, fmt.Append(nil, "\x02", i, "old")); err != nil {
			return
		} else if len(value) == 0 {
			t.Fatalf("key %d is absent", i)
		}
	}
	t.Error("no read has failed")
}
