package snapshotter

import (
	"cmp"
	"math"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// growth is how much the log grows before the next snapshot is due, as a multiple of the last snapshot's size. A
// snapshot byte costs more CPU time than a log byte, because it is gathered from all over the heap and compressed.
const growth = 4

// Applied accounts for an applied slot of the given size and reports whether a snapshot is due. The applier calls it
// after each slot. After a failed snapshot it returns false until Due is called.
func (k *Keeper) Applied(s wire.Slot, size int64) (due bool) {
	k.marks.add(s, max(size, k.c.SlotBytesMin))
	k.stretchAfter(s)
	return k.store == nil && !k.failed.Load() && k.due(s)
}

// Due reports whether a snapshot is due, including a retry of a failed one. The applier calls it periodically rather
// than after each slot, so that a failing snapshot is not retried in a tight loop.
func (k *Keeper) Due(applied wire.Slot) bool {
	if k.failed.Swap(false) {
		k.marks.failed()
	}
	return k.due(applied)
}

func (k *Keeper) due(applied wire.Slot) bool {
	return k.marks.behind() >= k.limit.cap(k.interval()) || k.replaceable(applied) || k.VersionUnsaved()
}

// Overdue reports whether the applier should call Due even though no slots are being applied. logBytes is the size of
// the entire log.
func (k *Keeper) Overdue(logBytes int64, applied wire.Slot) bool {
	if k.store != nil {
		return k.failed.Load() || k.Wanted() || k.unused() || k.CommitOverdue()
	}
	return logBytes > k.c.Every || k.failed.Load() || k.replaceable(applied) || k.VersionUnsaved()
}

// interval returns the amount of log, in bytes, after which a snapshot is due. It grows with the size of the last
// snapshot. Otherwise a node whose state is much larger than Config.Every would spend most of its time writing
// snapshots.
func (k *Keeper) interval() int64 {
	if k.store != nil {
		return k.c.EveryMax // commits are frequent, so the log has this much space left for peers
	}
	size := k.size.Load()
	if size == 0 {
		return cmp.Or(k.c.First, k.c.Every)
	}
	return max(min(max(k.c.Every, growth*size), k.c.EveryMax), k.stretched(k.stretch.now.Load()))
}

// retained returns the amount of log, in bytes, to keep before the next snapshot. It grows with the interval so that
// the log reaches back to the previous snapshot, which the node starts from if the newest is damaged.
func (k *Keeper) retained(interval int64) int64 {
	n := (interval-1)/k.c.Every + 1
	// Beyond EveryMax, a large Retain grows no further than the interval, which is what the log's limit allows for.
	return max(k.c.Retain*min(n, k.c.EveryMax/k.c.Every), min(k.c.Retain, k.c.Every)*n)
}

// replaceable reports whether a snapshot taken now would replace a damaged one. The new snapshot must be at the damaged
// one's slot or later, or the damaged one would still be the newest at the next start.
func (k *Keeper) replaceable(applied wire.Slot) bool {
	slot := wire.Slot(k.damaged.Load())
	return slot > 0 && applied >= slot
}

// Vacate trims as much of the log as possible, because the group is keeping old shared segments alive or its log is
// damaged. It reports whether a new snapshot is needed for that. Only the applier may call it.
func (k *Keeper) Vacate(applied wire.Slot) (due bool) {
	if newest := k.Newest(); newest < applied {
		k.all = true
	} else if trim := k.pin(newest); trim > 0 {
		k.host.Trim(trim)
	}
	return k.all
}

// Size returns the size in bytes of the last snapshot that was written or restored. It is 0 for a store, whose
// snapshots are temporary.
func (k *Keeper) Size() int64 {
	if k.store != nil {
		return 0
	}
	return k.size.Load()
}

// Restored records that the state has been replaced by the snapshot at slot s. size is the size of its file, and raw
// of its uncompressed body. Only the applier may call it.
func (k *Keeper) Restored(s wire.Slot, size, raw int64) {
	k.marks.restart(s)
	k.size.Store(size)
	k.sizedAt.Store(raw)
	k.stretch.state.Store(raw)
	k.stretch.updated = mark{slot: s}
	if k.store != nil {
		k.store.trimmed.Store(uint64(s))
	}
}

// Replayed accounts for a record of the log during startup. Slots before the snapshot must count toward Config.Retain, or
// a node that restarts often would never trim them.
func (k *Keeper) Replayed(s wire.Slot, size int64) {
	if m := &k.marks; s > m.replayed {
		if m.replayed == 0 {
			m.list = m.list[:0]
		}
		m.add(s, max(size, k.c.SlotBytesMin))
		m.replayed, m.since, m.before = s, m.bytes, m.bytes
	}
}

// Started tells the Keeper that the log begins after slot trimmed. If the log before the snapshot is longer than a snapshot
// would ever leave it, it is trimmed now. It could otherwise be full, and no further snapshot would become due.
func (k *Keeper) Started(trimmed wire.Slot) {
	if k.store != nil {
		k.store.trimmed.Store(uint64(trimmed))
		k.retainedByStore(math.MaxUint64) // sets the stretch, so that the log for an absent member stays
	}
	k.restretch(k.stretch.updated.slot)
	if trim := k.marks.taken(k.retained(k.everyMax())); trim > trimmed {
		k.host.Trim(trim)
	}
}

// marks is a coarse index from slots to log offsets. It is needed because log retention is configured in bytes but the
// log is trimmed by slot. It also counts the bytes applied since the last snapshot.
type marks struct {
	step   int64 // bytes between marks
	bytes  int64 // bytes applied so far, from an arbitrary origin
	since  int64 // the value of bytes at the last snapshot
	before int64 // the value of bytes at the snapshot before that
	list   []mark

	replayed wire.Slot // the last slot passed to Replayed
}

// mark records the log offset at the end of a slot.
type mark struct {
	slot  wire.Slot
	bytes int64
}

func newMarks(retain int64) marks { return marks{step: max(retain/32, 1)} }

// restart resets the index after the state was restored from a snapshot at slot s, before which there is no log.
func (m *marks) restart(s wire.Slot) {
	m.bytes, m.since, m.before = 0, 0, 0
	m.list = append(m.list[:0], mark{s, 0})
}

// add accounts for slot s, which has the given size.
func (m *marks) add(s wire.Slot, size int64) {
	m.bytes += size
	if n := len(m.list); n == 0 || m.bytes-m.list[n-1].bytes >= max(m.step, (m.bytes-m.list[0].bytes)/marksPerLog) {
		m.list = append(m.list, mark{s, m.bytes})
	}
}

// marksPerLog keeps the marks of a long log apart, so that their number hardly grows with it.
const marksPerLog = 1024

// above returns an upper bound on the bytes of log after slot s.
func (m *marks) above(s wire.Slot) int64 {
	for _, k := range slices.Backward(m.list) {
		if k.slot <= s {
			return m.bytes - k.bytes
		}
	}
	return math.MaxInt64
}

// behind returns the number of bytes applied since the last snapshot.
func (m *marks) behind() int64 { return m.bytes - m.since }

// failed undoes taken after a failed snapshot, so that the log counts from the previous snapshot again.
func (m *marks) failed() { m.since = m.before }

// taken records that a snapshot is being taken now. It returns the slot up to which the log may be trimmed once the
// snapshot is durable, leaving at least retain bytes. It returns 0 if nothing may be trimmed.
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
