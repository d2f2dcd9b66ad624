package diskkv

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/wire"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Stores must stay within their budget even if each value exceeds a store's share, and must report what they hold. The
// test measures the heap, so it is not parallel.
func TestMemoryBudget(t *testing.T) {
	for _, c := range []struct{ stores, slots, valueBytes int }{{1, 300, 100_000}, {24, 1, 1_000_000}, {24, 1, 1}} {
		budget := &upkeep.StoreMemory{Limit: 16 << 20, Stores: c.stores}
		before := liveHeap()
		var stores []engine.DiskStateMachine
		for range c.stores {
			disk := New()
			disk.(upkeep.Budgeted).UseMemory(budget)
			must(disk.Open(t.TempDir()))
			stores = append(stores, disk)
			for s := range wire.Slot(c.slots) {
				apply(disk, s+1, upgrade, kv.AppendPut(nil, fmt.Append(nil, s), make([]byte, c.valueBytes)))
				if used := budget.Used.Load(); used > budget.Limit {
					t.Fatalf("%+v: %d bytes are in use", c, used)
				}
				if disk.(snapshotter.WriteBuffer).WriteBufferFull() {
					must(disk.Commit(fmt.Sprint(s)))
				}
			}
			must(0, commit(disk, wire.Slot(c.slots)))
		}
		if heap, used := liveHeap()-before, budget.Used.Load(); heap > used {
			t.Errorf("%+v: the heap has grown by %d bytes, but the stores report %d", c, heap, used)
		}
		for _, disk := range stores {
			must(0, disk.Close())
		}
		if used := budget.Used.Load(); used != 0 {
			t.Errorf("%+v: closed stores use %d bytes", c, used)
		}
	}
}

// One of many stores must be able to use the buffers that the others leave idle. When another store then needs them, the
// larger buffer must be committed and freed, although its store gets no more writes.
func TestLargestBufferIsCommittedFirst(t *testing.T) {
	budget := &upkeep.StoreMemory{Limit: 64 << 20, Stores: 64}
	woken := make(chan struct{}, 10)
	open := func() engine.DiskStateMachine {
		disk := New()
		disk.(upkeep.Budgeted).UseMemory(budget)
		must(disk.Open(t.TempDir()))
		disk.(upkeep.Wakeable).UseWakeup(func() { woken <- struct{}{} })
		t.Cleanup(func() { disk.Close() })
		return disk
	}
	fill := func(disk engine.DiskStateMachine, slots wire.Slot) {
		for s := range slots {
			apply(disk, s+1, kv.AppendPut(nil, fmt.Append(nil, s), make([]byte, 100_000)))
			if disk.(snapshotter.WriteBuffer).WriteBufferFull() {
				t.Fatalf("a buffer is full after %d of %d writes", s+1, slots)
			}
		}
	}
	large := open()
	fill(large, 25)
	fill(open(), 15)
	if len(woken) != 1 || !large.(snapshotter.WriteBuffer).WriteBufferFull() {
		t.Fatalf("the largest buffer is not full, or was woken %d times", len(woken))
	}
	<-woken
	before := budget.Used.Load()
	must(large.Commit("1"))
	<-woken
	if large.(snapshotter.WriteBuffer).WriteBufferFull() || budget.Used.Load() > before-2_500_000 {
		t.Errorf("the commit has freed %d bytes", before-budget.Used.Load())
	}
}

// Pebble subtracts each store's memtables from the block cache. Many idle stores must not use it up.
func TestIdleStoresLeaveTheCache(t *testing.T) {
	const stores = 2048
	db := &database{fs: vfs.NewMem()}
	disk := kv.OnDisk(db)
	disk.(upkeep.Budgeted).UseMemory(&upkeep.StoreMemory{Limit: 256 << 20, Stores: stores})
	must(0, db.fs.MkdirAll("store", 0o700))
	must(disk.Open("store"))
	defer disk.Close()
	apply(disk, 1, commands(1)...)
	must(0, commit(disk, 1))
	m := db.db.Metrics().MemTable
	if left := db.memory.blocks.MaxSize() - stores*int64(m.Size+m.ZombieSize); left < 16<<20 {
		t.Errorf("%d bytes of the cache are left", left)
	}
}
