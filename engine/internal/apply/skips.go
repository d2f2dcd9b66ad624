package apply

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// SkipTable records the blocks that were chosen but not executed, so that subscriptions can leave them out: duplicates,
// rejected blocks and malformed batches. Most slots have no entry. The applier writes the table, and the loop reads and
// trims it. Snapshots store it, so that subscribers keep their place across a restart.
type SkipTable struct {
	mu      sync.Mutex
	blocks  map[wire.Slot][]uint32 // skipped block indexes; a nil entry means the entire slot
	trimmed wire.Slot              // the table knows nothing about the slots up to this one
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

// Of returns the entries for the count slots starting at s, or nil if there are none. They are complete for the slots that
// are applied, and above trimmed.
func (t *SkipTable) Of(s wire.Slot, count int) (some map[wire.Slot][]uint32, trimmed wire.Slot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.blocks) == 0 {
		return nil, t.trimmed
	}
	for end := s + wire.Slot(count); s < end; s++ {
		if blocks, ok := t.blocks[s]; ok {
			if some == nil {
				some = make(map[wire.Slot][]uint32)
			}
			some[s] = blocks
		}
	}
	return some, t.trimmed
}

// Trim forgets the slots up to s.
func (t *SkipTable) Trim(s wire.Slot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trimmed = max(t.trimmed, s)
	maps.DeleteFunc(t.blocks, func(k wire.Slot, _ []uint32) bool { return k <= s })
}

// notes encodes the table for snapshot.Meta.Notes, as uvarints: for each entry, newest first, the slot, the number of
// indexes and the indexes; then the trimmed slot. The oldest entries are left out if there is no space for them.
func (t *SkipTable) notes() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var p []byte
	for _, s := range slices.Backward(slices.Sorted(maps.Keys(t.blocks))) {
		more := binary.AppendUvarint(binary.AppendUvarint(p, uint64(s)), uint64(len(t.blocks[s])))
		for _, i := range t.blocks[s] {
			more = binary.AppendUvarint(more, uint64(i))
		}
		if len(more) > snapshot.NotesMax-binary.MaxVarintLen64 {
			return string(binary.AppendUvarint(p, uint64(s)))
		}
		p = more
	}
	return string(binary.AppendUvarint(p, uint64(t.trimmed)))
}

// load replaces the table with the one in a snapshot. Older builds stored none.
func (t *SkipTable) load(m snapshot.Meta) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.blocks, t.trimmed = map[wire.Slot][]uint32{}, m.Slot
	r := strings.NewReader(m.Notes)
	for r.Len() > 0 {
		s, _ := binary.ReadUvarint(r)
		n, err := binary.ReadUvarint(r)
		if err != nil {
			t.trimmed = wire.Slot(s)
			return
		}
		var blocks []uint32
		for range min(n, uint64(r.Len())) {
			i, _ := binary.ReadUvarint(r)
			blocks = append(blocks, uint32(i))
		}
		t.blocks[wire.Slot(s)] = blocks
	}
}
