package snapshotter

import "github.com/paxbench/paxbench/engine/snapshot"

// WriteLast writes body, the state at p. The node must have stopped, but still hold its directory. The next start removes
// the snapshots and the log that are then no longer needed.
func (k *Keeper) WriteLast(p Position, body Body) error {
	defer body.Release()
	_, size, err := snapshot.Write(k.c.FS, k.c.Dir, k.saving(p), body.Encode)
	if err == nil {
		k.c.Log.Info("snapshot written", "slot", uint64(p.Slot), "bytes", size)
	}
	return err
}
