package kv

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/internal/feature"
)

// Replicas repack at different times. Whatever happens between two passes, the results and the snapshots must be the same
// as without repacking.
func TestRepackChangesNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	packed, plain := New(), New()
	packed.repacker.tight = true
	for round := range 20 * repackPasses {
		cmds := [][]byte{AppendCompact(nil), AppendDeletePrefix(nil, key(random.IntN(3000))[:9], nil),
			appendTick(nil, plain.now, 20)}
		for range 40 {
			k := key(random.IntN(3000))
			value := bytes.Repeat([]byte{byte(round)}, random.IntN(400))
			kinds := [][]byte{AppendPut(nil, k, value), AppendDelete(nil, k), AppendGet(nil, k),
				AppendPutIf(nil, k, value, PutOptions{TTL: 1})}
			cmds = append(cmds, kinds[random.IntN(len(kinds))])
		}
		b := batch(t, block(1, 1, cmds...)).WithLevel(feature.Shortage)
		apply(t, packed, packed.slot+1, b)
		apply(t, plain, plain.slot+1, b)
		if round%repackPasses == 0 {
			packed.records.retireChunks()
		}
		packed.repack(round % repackPasses)
		if round%7 == 0 {
			packed.renumber()
		}
	}
	if !bytes.Equal(freeze(t, packed), freeze(t, plain)) { // they include the hash of the results
		t.Error("the stores differ")
	}
}

// A store of constant size must not grow with the keys that come and go, even if it has no room for a copy.
func TestChurnWithoutCopy(t *testing.T) {
	m := New()
	m.level = feature.Shortage
	for i := range 10 * holesMin {
		m.save(true, &m.head)
		m.work = workMax
		m.execute(nil, AppendPut(nil, key(i), nil))
		m.execute(nil, AppendDelete(nil, key(i-100)))
		m.execute(nil, AppendCompact(nil))
	}
	if n := m.records.len(); n > 2*holesMin {
		t.Errorf("%d keys take %d positions", m.live, n)
	}
}

func heapInUse() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapInuse)
}

// Scattered deletions and shorter values leave every page partly used. The store must free pages without a copy of itself,
// and leave an open snapshot intact.
func TestRepackFreesMemory(t *testing.T) {
	for _, x := range []struct{ size, left int }{{200, 0}, {1000, 0}, {100_000, 30_000}} {
		empty := heapInUse()
		m := New()
		m.level = feature.Shortage
		keys := 32 << 20 / x.size
		for i := range keys {
			m.execute(nil, AppendPut(nil, key(i), make([]byte, x.size)))
		}
		m.save(true, &m.head)
		full := heapInUse() - empty
		for i := range keys {
			switch {
			case x.left > 0:
				m.execute(nil, AppendPut(nil, key(i), make([]byte, x.left)))
			case i%3 > 0:
				m.execute(nil, AppendDelete(nil, key(i)))
			}
		}
		for m.dead > 0 {
			m.work = workMax
			m.execute(nil, AppendCompact(nil))
		}
		view, _ := m.Snapshot()
		m.save(true, &m.head)
		if m.successor != nil || m.repacker.left != repackPasses {
			t.Fatalf("%+v: the store is being copied, or repacked under a snapshot", x)
		}
		view.Release()
		for m.save(true, &m.head) {
			runtime.GC()
		}
		if left := heapInUse() - empty; left > full*2/3 {
			t.Errorf("%+v: a third of the data takes %d of %d bytes", x, left, full)
		}
		runtime.KeepAlive(m)
	}
}

// No limit counts what a shortened value leaves unused, so a record must not keep twice its size.
func TestShorterValueFreesMemory(t *testing.T) {
	m := New()
	for size := 100_000; size > 100; size = size * 9 / 10 {
		m.execute(nil, AppendPut(nil, key(0), make([]byte, size)))
		if held := cap(m.records.at(0)); held >= 2*int(m.bytes) {
			t.Fatalf("a value of %d bytes holds %d", size, held)
		}
	}
}

// Receipts count towards no limit. Purging them must free their memory all the same, in lists of any length.
func TestPurgeFreesMemory(t *testing.T) {
	for _, length := range []int{protocol.ReceiptKept, 3 * protocol.ReceiptKept} {
		empty := heapInUse()
		m := New()
		m.level = feature.ReceiptExpiry
		list := make([]byte, length*protocol.ReceiptBytes)
		for i := range 1 << 16 {
			m.execute(nil, AppendPut(nil, le.AppendUint16([]byte(reserved), uint16(i)), list))
		}
		m.save(true, &m.head)
		full := heapInUse() - empty
		counted := bounded{&m.executor}.ReceiptMemory
		before := counted()
		for part := range upkeep.ReceiptParts {
			m.execute(nil, upkeep.AppendPurgeReceipts(nil, part, 1e9))
		}
		for m.save(true, &m.head) {
			runtime.GC()
		}
		if left := heapInUse() - empty; left > full/2 {
			t.Errorf("lists of %d receipts took %d bytes, and take %d after the purge", length, full, left)
		}
		if before != uint64(len(list))<<16 || counted() != 0 {
			t.Errorf("the store reports %d bytes of receipts, and %d after the purge", before, counted())
		}
		runtime.KeepAlive(m)
	}
}
