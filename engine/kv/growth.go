package kv

import (
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// Two limits refuse writes that grow the store. The operator sets the quota, which is never exceeded. The engine sets the
// ceiling, which one write may cross, so that a group with little room still takes a value of any size.

// lockRoom is how far beyond the ceiling locks are still granted, because the job that deletes data may need one.
const lockRoom = wire.CommandBytesMax + 1<<20

// longValue is the length from which on upkeep.Strict applies.
const longValue = 512

// limits holds the limits on the store's bytes. Each is 0 if there is none.
type limits struct {
	quota   uint64
	ceiling uint64 // may have the bit upkeep.Strict; 0 below level 4
}

func (l limits) limited() bool { return l.quota|l.ceiling != 0 }

func (l limits) strict() bool { return l.ceiling&upkeep.Strict != 0 }

// growth returns how much the store's bytes rise if key, whose record is old, gets a value of the given length. Under a
// strict ceiling, the old value may not be deducted.
func (l limits) growth(old record, key []byte, valueLen int) uint64 {
	n := weight(key, valueLen)
	if old == nil {
		return n
	}
	if l.strict() && valueLen >= longValue && 2*valueLen > old.valueLen() {
		return n
	}
	return n - min(n, weight(key, old.valueLen()))
}

// exceeds reports whether a limit forbids this growth.
func (h *head) exceeds(growth uint64) bool {
	overQuota := h.quota != 0 && h.bytes+growth > h.quota
	atCeiling := h.strict() || h.ceiling != 0 && h.bytes >= h.ceiling
	return growth > 0 && (overQuota || atCeiling)
}

// setCeiling executes upkeep.OpCeiling. The store may have outgrown the new ceiling, which must not use up lockRoom.
func (h *head) setCeiling(ceiling uint64) {
	h.ceiling = 0
	if ceiling != 0 {
		h.ceiling = max(ceiling&^upkeep.Strict, h.bytes, 1) | ceiling&upkeep.Strict
	}
}

// mayBeLock reports whether c writes a short value with a time to live. On condition that a key is absent, that is how
// HTTP clients take a lock.
func (h *head) mayBeLock(c *Command) bool {
	return h.favorsPlainLocks() && c.number != 0 && len(c.Value) < longValue
}

// queueRoom is lockRoom for the commands on locks. Writes that only resemble locks must not use it up.
func (h *head) queueRoom() uint64 {
	if !h.favorsPlainLocks() {
		return lockRoom
	}
	return 2 * lockRoom
}

// raised returns the limits with a ceiling that is higher by room, and not strict.
func (l limits) raised(room uint64) limits {
	if l.ceiling != 0 {
		l.ceiling = l.ceiling&^upkeep.Strict + room
	}
	return l
}

// beyondCeiling calls execute under a ceiling that is higher by room.
func (h *head) beyondCeiling(room uint64, execute func() []byte) []byte {
	saved := h.limits
	h.limits = saved.raised(room)
	result := execute()
	h.limits = saved
	return result
}

func init() { upkeep.BoundedStore = boundedStore }

func boundedStore(machine any) upkeep.Bounded {
	switch m := machine.(type) {
	case *KV:
		return bounded{&m.executor}
	case concurrentKV:
		return bounded{&m.executor}
	case *disk:
		return bounded{&m.executor}
	}
	return nil
}

// bounded implements upkeep.Bounded and upkeep.Growth.
type bounded struct{ x *executor }

func (b bounded) Growth() upkeep.Growth { return b }

func (b bounded) Ceiling() uint64 { return b.x.ceiling }

func (b bounded) ReceiptLists() uint64 { return b.x.rows - b.x.live - b.x.dead }

func (b bounded) ReceiptMemory() uint64 {
	if b.x.inMemory == nil {
		return 0
	}
	return uint64(b.x.inMemory.receiptBytes)
}

func (b bounded) SaveMemory(tight bool) bool {
	return b.x.inMemory != nil && b.x.inMemory.save(tight, &b.x.head)
}

func (b bounded) UseProposer(propose func(cmd []byte)) { b.x.propose = propose }

func (b bounded) Unsorted() int {
	if m := b.x.inMemory; m != nil {
		return m.records.len() - m.sorted[0].end
	}
	return 0
}

func (b bounded) Sort(keys int) { b.x.store.sort(false, keys) }
