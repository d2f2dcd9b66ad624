package diskkv

import (
	"sync"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/internal/aligned"
)

// memory divides a budget among the stores that share it. Each store costs upkeep.StoreBytes. Of the rest,
//
//	3/8 is for the write buffers,
//	3/8 for Pebble's block cache, which lies outside Go's heap,
//	1/8 for the files that flushes and compactions are writing, and
//	1/8 for the open tables, the block cache's own bookkeeping, and the buffers of reads.
type memory struct {
	budget *upkeep.StoreMemory
	users  int // guarded by memories

	buffers tables.Buffers
	blocks  *pebble.Cache
	tables  *pebble.TableCache
	writers chan struct{} // has an element for each table or value file that is being written

	tableBytes int64         // the size of the largest tables
	openTables int64         // the size of the table cache, without storeOpenTables
	cached     aligned.Int64 // what budget.Used includes for both caches
}

const (
	openTableBytes = 2 << 10 // an entry of the table cache
	openTablesMax  = 1000

	// upkeep.StoreBytes includes a store's memtables, which Pebble subtracts from the block cache, and some open tables. The
	// caches are larger by that much, or many idle stores would leave nothing of them.
	memTableBytes   = 8 << 10
	storeMemTables  = 2 // one is kept for reuse
	storeOpenTables = 8

	// A table's writer keeps its filter and its index in memory, which take about this fraction of the table's size.
	writerFraction = 16
	writersMin     = 3 // a flush and two compactions
)

// memories holds the memory of each budget while a store that uses it is open.
var memories = struct {
	sync.Mutex
	of map[*upkeep.StoreMemory]*memory
}{of: map[*upkeep.StoreMemory]*memory{}}

func newMemory(budget *upkeep.StoreMemory) *memory {
	eighth := max(budget.Limit-int64(budget.Stores)*upkeep.StoreBytes, budget.Limit/4) / 8
	m := &memory{budget: budget, tableBytes: min(max(eighth, 8<<20), 32<<20)}
	m.blocks = pebble.NewCache(3*eighth + int64(budget.Stores)*storeMemTables*memTableBytes)
	m.buffers.Limit = 3 * eighth
	m.openTables = min(max(eighth/4/openTableBytes, 64), openTablesMax)
	m.tables = pebble.NewTableCache(m.blocks, 1, int(m.openTables)+budget.Stores*storeOpenTables)
	m.writers = make(chan struct{}, max(eighth/m.writerBytes(), writersMin))
	return m
}

// acquireMemory adds a store to the users of a budget.
func acquireMemory(budget *upkeep.StoreMemory) *memory {
	memories.Lock()
	defer memories.Unlock()
	m := memories.of[budget]
	if m == nil {
		m = newMemory(budget)
		memories.of[budget] = m
	}
	m.addUsers(1)
	return m
}

func (m *memory) release() {
	memories.Lock()
	defer memories.Unlock()
	m.addUsers(-1)
	if m.users > 0 {
		return
	}
	delete(memories.of, m.budget)
	_ = m.tables.Unref() // it closes only files that were read
	m.blocks.Unref()
	m.budget.Used.Add(-m.cached.Load())
}

func (m *memory) addUsers(n int) {
	m.users += n
	m.buffers.Stores.Store(int64(max(m.users, m.budget.Stores)))
	m.budget.Used.Add(int64(n) * upkeep.StoreBytes)
}

// measureCache reports the current size of the block cache, with an estimate of its bookkeeping, and a full table cache.
func (m *memory) measureCache() {
	n := m.blocks.Size()*9/8 + m.openTables*openTableBytes
	m.budget.Used.Add(n - m.cached.Swap(n))
}

func (m *memory) writerBytes() int64 { return m.tableBytes / writerFraction }

// newWriter calls create once there is memory for one more writer. Closing the file gives the memory back.
func (m *memory) newWriter(create func() (vfs.File, error)) (vfs.File, error) {
	m.writers <- struct{}{}
	m.budget.Used.Add(m.writerBytes())
	release := sync.OnceFunc(func() {
		m.budget.Used.Add(-m.writerBytes())
		<-m.writers
	})
	file, err := create()
	if err != nil {
		release()
		return nil, err
	}
	return releasing{file, release}, nil
}

// releasing is a file that gives a resource back when it is closed.
type releasing struct {
	vfs.File
	release func()
}

func (r releasing) Close() error {
	defer r.release()
	return r.File.Close()
}
