package snapshotter

import (
	"cmp"

	"github.com/paxbench/paxbench/wire"
)

// growth is how many times the last snapshot's size the log grows before the next one is due. A byte of a snapshot costs more
// processor time than a byte of log, because it is collected from all over the memory and compressed.
const growth = 4

// Applied counts a slot of so many bytes, and reports whether a snapshot is due. The applier calls it after each slot.
func (k *Keeper) Applied(s wire.Slot, size int64) (due bool) {
	k.marks.add(s, size)
	return !k.failed.Load() && k.due(s)
}

// Due reports whether a snapshot is due, also if the last one has failed. The applier calls it now and then, and not after each
// slot: a snapshot that fails would be tried again without a pause.
func (k *Keeper) Due(applied wire.Slot) bool {
	if k.failed.Swap(false) {
		k.marks.failed()
	}
	return k.due(applied)
}

func (k *Keeper) due(applied wire.Slot) bool {
	return k.marks.behind() >= k.interval() || k.replaceable(applied)
}

// Overdue reports whether Due should be called although no slot is applied. logBytes is the size of the whole log.
func (k *Keeper) Overdue(logBytes int64, applied wire.Slot) bool {
	return logBytes > k.c.Every || k.failed.Load() || k.replaceable(applied)
}

// interval is how many bytes of log make a snapshot due. It grows with the last snapshot: otherwise a state many times larger
// than Config.Every would be written again and again, and the nodes would do little else.
func (k *Keeper) interval() int64 {
	size := k.size.Load()
	if size == 0 {
		return cmp.Or(k.c.First, k.c.Every)
	}
	return min(max(k.c.Every, growth*size), k.c.EveryMax)
}

// retained is how many bytes of log stay behind the next snapshot. It grows with the interval. Otherwise the log would not reach
// back to the snapshot before, which a node starts from if the newest is damaged.
func (k *Keeper) retained() int64 {
	return k.c.Retain * ((k.interval()-1)/k.c.Every + 1)
}

// replaceable reports whether there is a damaged snapshot that a new one would replace. The new one has to be at its slot or
// above, or the damaged one is the newest again at the next start.
func (k *Keeper) replaceable(applied wire.Slot) bool {
	slot := wire.Slot(k.rotten.Load())
	return slot > 0 && applied >= slot
}

// Vacate has the log keep nothing that a snapshot can replace: the group holds segments that others have filled, or its log is damaged. due: a
// snapshot is to be taken for that. The applier calls it.
func (k *Keeper) Vacate(applied wire.Slot) (due bool) {
	if newest := k.Newest(); newest < applied {
		k.all = true
	} else if trim := k.pin(newest); trim > 0 {
		k.host.Trim(trim)
	}
	return k.all
}

// Size is the size in bytes of the last snapshot that was written or restored.
func (k *Keeper) Size() int64 { return k.size.Load() }

// Restored says that the state is now that of a snapshot. The applier calls it.
func (k *Keeper) Restored(s wire.Slot, size int64) {
	k.marks.restart(s)
	k.size.Store(size)
}

// marks knows, coarsely, how many bytes of log lie behind each of the last slots: the retained part of the log is counted in
// bytes, but trimmed by slot. It also counts the bytes since the last snapshot.
type marks struct {
	step   int64 // bytes between marks
	bytes  int64 // applied so far, from an arbitrary origin
	since  int64 // bytes at the last snapshot
	before int64 // bytes at the one before
	list   []mark
}

// mark: bytes of log ended with slot.
type mark struct {
	slot  wire.Slot
	bytes int64
}

func newMarks(retain int64) marks { return marks{step: max(retain/32, 1)} }

// restart forgets everything: the state came from a snapshot at slot s, and there is no log before it.
func (m *marks) restart(s wire.Slot) {
	m.bytes, m.since, m.before = 0, 0, 0
	m.list = append(m.list[:0], mark{s, 0})
}

// add counts a slot.
func (m *marks) add(s wire.Slot, size int64) {
	m.bytes += size
	if n := len(m.list); n == 0 || m.bytes-m.list[n-1].bytes >= m.step {
		m.list = append(m.list, mark{s, m.bytes})
	}
}

// behind returns the bytes since the last snapshot.
func (m *marks) behind() int64 { return m.bytes - m.since }

// failed says that the last snapshot was not written. The log that it was to replace counts again.
func (m *marks) failed() { m.since = m.before }

// taken says that a snapshot is being taken now. It returns the slot up to which the log may be trimmed once the snapshot is
// durable, so that retain bytes stay; 0: nothing may be.
func (m *marks) taken(retain int64) (trim wire.Slot) {
	m.before, m.since = m.since, m.bytes
	keep := 0
	for i, k := range m.list {
		if m.bytes-k.bytes < retain {
			break
		}
		keep, trim = i, k.slot
	}
	m.list = append(m.list[:0], m.list[keep:]...)
	return trim
}
