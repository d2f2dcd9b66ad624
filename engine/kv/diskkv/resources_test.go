package diskkv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/test/testcluster"
	"github.com/paxbench/paxbench/internal/test/testutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// openInMemory returns an open store, with its database, on a file system that asks inject before each operation.
func openInMemory(t *testing.T, inject func(errorfs.Op, string) error) (engine.DiskStateMachine, *database) {
	db := &database{fs: vfs.NewMem()}
	if must(0, db.fs.MkdirAll("store", 0)); inject != nil {
		db.fs = errorfs.Wrap(db.fs, errorfs.InjectorFunc(inject))
	}
	disk := oneOfMany(db)
	must(disk.Open("store"))
	t.Cleanup(func() { disk.Close() })
	return disk, db
}

func tableBytes(db *database) int64 { return db.db.Metrics().Total().Size }

// Each commit touches both ends of the key space. Small ones must not rewrite the state between, whether they are rare or
// frequent, and whichever keys they write.
func TestSmallCommitsWriteLittle(t *testing.T) {
	t.Parallel()
	const keys, valueBytes = 240, 120_000 // a flush makes several tables
	disk, db := openInMemory(t, nil)
	s := wire.Slot(0)
	write := func(rare bool, cmds ...[]byte) uint64 {
		if s, db.wroteAt = s+1, (time.Time{}); rare {
			db.wroteAt = time.Now().Add(-pauseMin)
		}
		apply(disk, s, cmds...)
		must(0, commit(disk, s))
		testcluster.Eventually(t, "the compactions end", func() bool {
			return !db.compacting.Load() && db.db.Metrics().Compact.NumInProgress == 0
		})
		return db.db.Metrics().Total().BytesCompacted
	}
	var before uint64
	for part := range 3 { // too few for Pebble to compact them by itself
		var cmds [][]byte
		for i := range keys / 3 {
			cmds = append(cmds, kv.AppendPut(nil, fmt.Append(nil, part*keys/3+i), make([]byte, valueBytes)))
		}
		before = write(part == 2, cmds...)
	}
	for i := range 24 {
		if n := write(i < 12, kv.AppendPut(nil, fmt.Append(nil, i*37%keys), []byte("small"))) - before; n > 1<<20 {
			t.Fatalf("%d small commits have rewritten %d of %d bytes", i+1, n, keys*valueBytes)
		}
	}
}

// Deleting large values writes too little to make Pebble compact.
func TestSpaceComesBack(t *testing.T) {
	t.Parallel()
	disk, db := openInMemory(t, nil)
	var puts, deletes [][]byte
	for i := range 10 {
		puts = append(puts, kv.AppendPut(nil, fmt.Append(nil, i), make([]byte, 700_000)))
		deletes = append(deletes, kv.AppendDelete(nil, fmt.Append(nil, i)))
	}
	apply(disk, 1, puts...)
	if must(0, commit(disk, 1)); tableBytes(db) < 7_000_000 {
		t.Fatalf("only %d bytes", tableBytes(db))
	}
	apply(disk, 2, deletes...)
	must(0, commit(disk, 2))
	testcluster.Eventually(t, "the space is free", func() bool { return tableBytes(db) < 100_000 })
}

// Pebble remembers a deleted key until a compaction, so every scan of an idle store would pay for it.
func TestScanRemovesTombstones(t *testing.T) {
	t.Parallel()
	req := kv.AppendQueryRange(nil, nil, nil, 1000)
	scanRemovesTombstones(t, func(sm engine.StateMachine) { must(sm.Query(nil, req)) })
	scanRemovesTombstones(t, func(sm engine.StateMachine) { must(sm.(engine.ConcurrentQuerier).BeginQuery(req)(nil)) })
}

func scanRemovesTombstones(t *testing.T, scan func(engine.StateMachine)) {
	disk, db := openInMemory(t, nil)
	var cmds [][]byte
	for i := range 2 * skippedMax {
		key := fmt.Append(nil, i)
		cmds = append(cmds, kv.AppendPut(nil, key, nil), kv.AppendDelete(nil, key))
	}
	apply(disk, 1, cmds...)
	must(0, commit(disk, 1))
	scan(disk)
	testcluster.Eventually(t, "a compaction", func() bool { return db.db.Metrics().Levels[0].NumFiles == 0 })
}

// A compaction that was asked for waits for the flush before it. If that fails, Close must not wait for either.
func TestCloseAfterFailedFlush(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	var db *database
	disk, db := openInMemory(t, func(op errorfs.Op, name string) error {
		if op != errorfs.OpCreate || !isTable(name) || !full.Load() {
			return nil
		}
		db.compact([]byte{0}, []byte{0xff})
		return syscall.ENOSPC
	})
	apply(disk, 1, commands(1)...)
	must(0, commit(disk, 1))
	full.Store(true)
	apply(disk, 2, commands(2)...)
	if err := commit(disk, 2); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
	must(0, disk.Close())
}

// After a failed change of its manifest, Pebble may panic in the next compaction. The commit must fail, but Pebble must
// complete the flush. Close makes the manifest fail in the same way.
func TestManifestErrorIsHiddenFromPebble(t *testing.T) {
	t.Parallel()
	for _, failing := range []errorfs.Op{errorfs.OpFileWrite, errorfs.OpFileSync} {
		var broken atomic.Bool
		disk, db := openInMemory(t, func(op errorfs.Op, name string) error {
			if op == failing && isManifest(name) && broken.Load() {
				return syscall.EIO
			}
			return nil
		})
		apply(disk, 1, commands(1)...)
		must(0, commit(disk, 1))
		before := db.db.Metrics().Levels[0].NumFiles
		broken.Store(true)
		apply(disk, 2, commands(2)...)
		if err := commit(disk, 2); !errors.Is(err, syscall.EIO) {
			t.Error(err)
		}
		testcluster.Eventually(t, "the flush ends", func() bool { return db.db.Metrics().Levels[0].NumFiles > before })
	}
}

// Clients can use up the process's descriptors for a moment, which must not stop the node.
func TestLackOfDescriptors(t *testing.T) {
	t.Parallel()
	var opens atomic.Int32
	disk, _ := openInMemory(t, func(op errorfs.Op, name string) error {
		if (op == errorfs.OpCreate || op == errorfs.OpOpen) && (isTable(name) || isValueFile(name)) && opens.Add(1)%2 == 1 {
			return syscall.EMFILE
		}
		return nil
	})
	memory := kv.New()
	apply(memory, 1, commands(2)...)
	apply(disk, 1, commands(2)...)
	must(0, errors.Join(commit(disk, 1), scrub(disk), compare(disk, memory)))
}

// If the database returns a record that was never written, and no checksum notices, no peer or backup may get it.
func TestSnapshotProvesContent(t *testing.T) {
	t.Parallel()
	disk, db := openInMemory(t, nil)
	apply(disk, 1, kv.AppendPut(nil, []byte("k"), []byte("precious")))
	must(0, commit(disk, 1))
	must(0, db.Range([]byte{1}, []byte{0xff}, func(key, value []byte) bool {
		return db.db.Set(key, bytes.ReplaceAll(value, []byte("precious"), []byte("precioys")), pebble.NoSync) == nil
	}))
	s := must(disk.Snapshot())
	defer s.Release()
	if _, err := s.WriteTo(io.Discard); !errors.Is(err, engine.ErrStoreFailed) {
		t.Error(err)
	}
}

// Pebble keeps channels in pools, so using it from one bubble after another would crash the process.
func TestInBubbles(t *testing.T) {
	t.Parallel()
	for range 2 {
		synctest.Test(t, func(t *testing.T) {
			disk, _ := openInMemory(t, nil)
			memory := kv.New()
			for s := wire.Slot(1); s <= 2; s++ {
				apply(memory, s, commands(s)...)
				apply(disk, s, commands(s)...)
				must(0, commit(disk, s))
			}
			must(0, errors.Join(disk.Restore(bytes.NewReader(snapshot(disk))), commit(disk, 3), compare(disk, memory)))
		})
	}
}

// What one store needs must be small enough for a node with 256 groups, and their write buffers must share one budget.
func TestManyStores(t *testing.T) {
	testutil.Long(t)
	const stores = 256
	count := func() (files, goroutines int) { return len(must(os.ReadDir("/dev/fd"))), runtime.NumGoroutine() }
	filesBefore, goroutinesBefore := count()
	var disk engine.DiskStateMachine
	var all []engine.DiskStateMachine
	for range stores {
		disk = New()
		all = append(all, disk)
		must(disk.Open(t.TempDir()))
		defer disk.Close()
		apply(disk, 1, commands(1)...)
		must(0, commit(disk, 1))
	}
	if files, goroutines := count(); files-filesBefore > 2*stores+machine.TableFiles() || goroutines-goroutinesBefore > 3*stores {
		t.Errorf("%d files and %d goroutines", files-filesBefore, goroutines-goroutinesBefore)
	}
	for _, disk := range all {
		apply(disk, 2, kv.AppendPut(nil, nil, make([]byte, 200_000)))
	}
	if !disk.(snapshotter.WriteBuffer).WriteBufferFull() {
		t.Error("the buffers could hold more than 50 MB together")
	}
}

// TestCheckDoesNotWaitForRemoval lets the removal of a table hang. The scrub shares the applier's goroutine, so commands
// would otherwise wait while the disk frees the tables of a large compaction.
func TestCheckDoesNotWaitForRemoval(t *testing.T) {
	removing := make(chan struct{})
	resume := make(chan struct{})
	_, db := openInMemory(t, func(op errorfs.Op, name string) error {
		if op == errorfs.OpRemove && isTable(name) {
			close(removing)
			<-resume
		}
		return nil
	})
	const obsolete = "000999.sst"
	must(0, must(db.fs.Create(obsolete)).Close())
	var remover sync.WaitGroup
	defer remover.Wait()
	defer close(resume)
	remover.Go(func() { _ = db.files.Remove(obsolete) })
	checked := make(chan error, 1)
	go func() {
		<-removing
		_, err := db.Check(nil)
		checked <- err
	}()
	select {
	case err := <-checked:
		must(0, err)
	case <-time.After(time.Minute):
		t.Error("no check has ended during the removal")
	}
}
