package apply

import (
	"sync"

	"github.com/paxbench/paxbench/wire"
)

// SkipTable records the blocks that were chosen but not executed, so that subscriptions can leave them out: duplicates,
// rejected blocks and malformed batches. Most slots have no entry. The applier writes the table, and the loop reads and
// trims it.
type SkipTable struct {
	mu     sync.Mutex
	blocks map[wire.Slot][]uint32 // skipped block indexes; a nil entry means the entire slot
}

// add notes that block i of slot s was not executed.
func (t *SkipTable) add(s wire.Slot, i uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.init()
	t.blocks[s] = append(t.blocks[s], i)
}

// addSlot records that no block of slot s was executed.
func (t *SkipTable) addSlot(s wire.Slot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.init()
	t.blocks[s] = nil
}

func (t *SkipTable) init() {
	if t.blocks == nil {
		t.blocks = make(map[wire.Slot][]uint32)
	}
}

// Of returns the entries for the count slots starting at s, or nil if there are none. The slots must have been applied.
func (t *SkipTable) Of(s wire.Slot, count int) (some map[wire.Slot][]uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.blocks) == 0 {
		return nil
	}
	for end := s + wire.Slot(count); s < end; s++ {
		if blocks, ok := t.blocks[s]; ok {
			if some == nil {
				some = make(map[wire.Slot][]uint32)
			}
			some[s] = blocks
		}
	}
	return some
}

// Trim forgets the slots up to s.
func (t *SkipTable) Trim(s wire.Slot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.blocks {
		if k <= s {
			delete(t.blocks, k)
		}
	}
}
