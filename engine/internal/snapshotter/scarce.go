package snapshotter

import (
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// logLimit caps the log that is retained, and the log between two snapshots or commits. It is 0 while the disk has room.
type logLimit struct{ aligned.Int64 }

func (l *logLimit) cap(bytes int64) int64 {
	if limit := l.Load(); limit != 0 {
		return min(bytes, limit)
	}
	return bytes
}

// LimitLog shortens the log for a disk that is short of space, or ends that if bytes is 0.
func (k *Keeper) LimitLog(bytes int64) { k.limit.Store(bytes) }

// SetReserve sets the free space that a store's snapshot should leave.
func (k *Keeper) SetReserve(bytes int64) { k.reserve.Store(bytes) }

// affords reports whether the log may keep its size for a peer that is catching up.
func (k *Keeper) affords(logBytes int64) bool {
	const pinnedLimits = 8
	limit := k.limit.Load()
	return limit == 0 || logBytes <= pinnedLimits*limit
}

// forSlowMember lowers a store's trim point for a member that is behind. The shortened log may not cover
// even a second of writes, and a snapshot may not fit. That log must not take the reserve, or the quorum would refuse
// writes because of a member that may be absent. pin keeps more for a member that is fetching.
func (k *Keeper) forSlowMember(trim wire.Slot, logBytes int64) wire.Slot {
	const slowLimits = 5
	if k.store == nil || k.c.Slowest == nil || logBytes >= slowLimits*k.limit.Load() {
		return trim
	}
	if k.free() < k.reserve.Load()+2*k.limit.Load() {
		return trim
	}
	slowest := k.c.Slowest()
	if uint64(slowest) < k.store.trimmed.Load() { // it needs a snapshot anyway
		return trim
	}
	return min(trim, slowest)
}

// AffordsFallbacks reports whether the disk has room for more snapshots than the newest. They must go well before the store
// refuses to grow.
func (k *Keeper) AffordsFallbacks() bool {
	return k.limit.Load() == 0 || k.free() >= 2*k.reserve.Load()
}

// DropFallbacks removes the snapshots and the log before the newest snapshot, in the background, and reports whether it has
// begun. It cannot wait for the next snapshot, which may not fit until they are gone.
func (k *Keeper) DropFallbacks() bool {
	newest := k.newest.Load()
	if k.store != nil || k.sole.Load() == newest {
		return false
	}
	select {
	case k.busy <- struct{}{}:
	default:
		return false
	}
	began := k.host.Go(func() {
		defer func() { <-k.busy }()
		err := k.dropFallbacks()
		if fileutil.ShortageOf(err) != fileutil.NoShortage {
			return
		}
		k.sole.Store(newest)
		if err != nil {
			k.c.Log.Error("old snapshots not removed", "err", err)
		}
	})
	if !began {
		<-k.busy
	}
	return began
}

func (k *Keeper) dropFallbacks() error {
	f, err := k.Latest() // the newest may have been damaged since it was written
	if err != nil {
		return err
	}
	defer f.Close()
	if k.stopping() || f.Meta.Slot > k.Newest() { // a peer's snapshot is about to be installed, which removes them
		return nil
	}
	if trim := k.pin(f.Meta.Slot); trim > 0 {
		k.host.Trim(trim)
	}
	return snapshot.RemoveOlder(k.c.FS, k.c.Dir, k.c.Group, f.Meta.Slot)
}

// affordable shortens the log that a snapshot retains. It still reaches back to the last snapshot, if that is kept.
func (k *Keeper) affordable(retain int64) int64 {
	if !k.AffordsFallbacks() {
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
