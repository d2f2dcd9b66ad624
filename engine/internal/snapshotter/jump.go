package snapshotter

import (
	"io"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// This file saves the state of a recovered cluster when its slots jump; see package numbering. Only the applier may call
// these methods.

// Claim keeps other snapshots from being written or restored until Unclaim. It returns false if one is.
func (k *Keeper) Claim() bool {
	select {
	case k.busy <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unclaim ends a Claim.
func (k *Keeper) Unclaim() { <-k.busy }

// WriteJump writes body, the state at p, and reports whether it is durable. It replaces all earlier snapshots.
func (k *Keeper) WriteJump(p Position, body Body) bool {
	defer body.Release()
	out := &writer{k: k}
	_, size, err := snapshot.Write(k.c.FS, k.c.Dir, k.saving(p), func(w io.Writer) error {
		out.Writer = w
		return body.Encode(out)
	})
	if k.stopping() {
		return false // another process may own the directory by now
	}
	if err != nil {
		if why := err.Error(); k.fault.Swap(&why) == nil {
			k.c.Log.Error("snapshots fail: after a restore or refound, this node executes nothing until it has saved its state; "+
				"correct the cause, and it resumes", "slot", uint64(p.Slot), "err", err)
		}
		return false
	}
	k.clearFault("slot", uint64(p.Slot))
	k.newest.Store(uint64(p.Slot))
	k.Restored(p.Slot, size, out.written)
	k.removeBefore(p.Slot)
	return true
}

// Jumped is like WriteJump for a store, which has already committed the slot s.
func (k *Keeper) Jumped(s wire.Slot) {
	k.newest.Store(0)
	k.Restored(s, k.size.Load(), k.sizedAt.Load())
	if k.store.readers.Load() == 0 && !k.stopping() {
		k.removeBefore(s)
	}
}

func (k *Keeper) removeBefore(s wire.Slot) {
	if err := snapshot.RemoveOlder(k.c.FS, k.c.Dir, k.c.Group, s); err != nil {
		k.c.Log.Error("old snapshots not removed", "err", err)
	}
}
