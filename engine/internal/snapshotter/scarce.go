package snapshotter

import (
	"sync/atomic"

	"github.com/paxbench/paxbench/wire"
)

// logLimit caps the log that is retained, and the log between two snapshots or commits. It is 0 while the disk has room.
type logLimit struct{ atomic.Int64 }

func (l *logLimit) cap(bytes int64) int64 {
	if limit := l.Load(); limit != 0 {
		return min(bytes, limit)
	}
	return bytes
}

// LimitLog shortens the log for a disk that is short of space, or ends that if bytes is 0.
func (k *Keeper) LimitLog(bytes int64) { k.limit.Store(bytes) }

// HoldLog sets whether to keep the whole log for a voter that is absent; see headroom.Absence.
func (k *Keeper) HoldLog(on bool) { k.held.Store(on) }

// SetReserve sets the free space that a store's snapshot should leave.
func (k *Keeper) SetReserve(bytes int64) { k.reserve.Store(bytes) }

// affords reports whether the log may keep its size for a peer that is catching up.
func (k *Keeper) affords(logBytes int64) bool {
	const pinnedLimits = 8
	limit := k.limit.Load()
	return limit == 0 || logBytes <= pinnedLimits*limit
}

// forSlowMember lowers a store's trim point for a member that is connected but behind. The shortened log may not cover
// even a second of writes, and a snapshot may not fit.
func (k *Keeper) forSlowMember(trim wire.Slot, logBytes int64) wire.Slot {
	const slowLimits = 5
	if k.store == nil || k.c.Slowest == nil || logBytes >= slowLimits*k.limit.Load() {
		return trim
	}
	slowest := k.c.Slowest()
	if uint64(slowest) < k.store.trimmed.Load() { // it needs a snapshot anyway
		return trim
	}
	return min(trim, slowest)
}

// kept returns how many snapshots to keep. The fallbacks must not take the space that the next one needs.
func (k *Keeper) kept() int {
	if limit := k.limit.Load(); limit != 0 && k.free() < 2*k.size.Load()+4*limit {
		return 1
	}
	return Kept
}

// affordable shortens the log that a snapshot retains. It still reaches back to the last snapshot, if that is kept.
func (k *Keeper) affordable(retain int64) int64 {
	if k.kept() == 1 {
		return k.limit.cap(retain)
	}
	return min(retain, max(k.limit.cap(retain), k.marks.behind()))
}

// Estimate returns the size of a snapshot of a state in memory, whose own size is 0 if it is unknown. It assumes that the
// data since the last snapshot does not compress.
func (k *Keeper) Estimate(state int64) int64 {
	if state == 0 {
		return k.size.Load()
	}
	return min(state, k.size.Load()+max(state-k.sizedAt.Load(), 0))
}

// stateBytes returns the size of the state, or 0 if it is unknown.
func (k *Keeper) stateBytes() int64 {
	if k.c.StateBytes == nil {
		return 0
	}
	return k.c.StateBytes()
}
