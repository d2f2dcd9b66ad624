package diskkv

import (
	"fmt"
	"runtime"
	"testing"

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
