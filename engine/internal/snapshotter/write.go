package snapshotter

import (
	"errors"
	"io"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// Job is a snapshot on its way to the disk. At most one is under way for a group.
type Job struct {
	k      *Keeper
	meta   snapshot.Meta
	body   Body
	trim   wire.Slot // up to here the log may be trimmed when the snapshot is durable; 0: nothing
	rotten uint64    // slot of a damaged one that this one replaces; 0: none
	all    bool      // the log may be trimmed up to the snapshot
}

// Body is a frozen view of the state. It is released once, whatever happens.
type Body interface {
	Encode(w io.Writer) error
	Release()
}

// Begin begins a snapshot; nil: not now, because the last one is still being written or the node ends. The applier calls it, and
// then Write or Failed.
func (k *Keeper) Begin() *Job {
	if k.stopping() {
		return nil
	}
	select {
	case k.busy <- struct{}{}:
	default:
		return nil // the next slot asks again
	}
	j := &Job{k: k, rotten: k.rotten.Swap(0), trim: k.marks.taken(k.retained()), all: k.all}
	k.all = false
	if plant.Is(plant.TrimBeforeSnapshot) && j.trim > 0 {
		k.host.Trim(j.trim)
	}
	return j
}

// Failed says that there is no view of the state at slot s.
func (j *Job) Failed(s wire.Slot, err error) {
	j.meta.Slot = s
	j.fail(err)
	<-j.k.busy
}

// Write has another goroutine write the state of slot s, which was chosen at ballot b, while slots go on being applied.
func (j *Job) Write(s wire.Slot, b wire.Ballot, body Body) {
	k := j.k
	j.body, j.meta = body, snapshot.Meta{Cluster: k.c.Cluster, Group: k.c.Group, Slot: s, Ballot: b}
	if plant.Is(plant.BatchAppliedAgain) {
		j.meta.Slot--
	}
	if j.all {
		j.trim = s
	}
	if !k.host.Go(j.run) {
		body.Release()
		<-k.busy
	}
}

// run writes the snapshot, and then lets the log be trimmed.
func (j *Job) run() {
	k, c := j.k, &j.k.c
	_, size, err := snapshot.Write(c.FS, c.Dir, j.meta, func(w io.Writer) error { return j.body.Encode(writer{w, k}) })
	j.body.Release()
	defer func() { <-k.busy }()
	if errors.Is(err, ErrStopping) {
		return
	}
	if err != nil {
		j.fail(err)
		return
	}
	if k.stopping() {
		return // the file is whole; another process may have the directory by now
	}
	log := c.Log.With("slot", uint64(j.meta.Slot))
	k.Count.Written.Add(1)
	if k.fault.Swap(nil) != nil {
		log.Info("snapshots no longer fail")
	}
	log.Info("snapshot written", "bytes", size, "trim", uint64(j.trim))
	k.newest.Store(uint64(j.meta.Slot))
	k.size.Store(size)
	trim := k.pin(j.trim)
	// Snapshots at or above the trim mark can still be restarted from if a newer one turns out to be damaged. Not all of them
	// are kept: a long log reaches back to many.
	if err := errors.Join(snapshot.RemoveOlder(c.FS, c.Dir, c.Group, trim), snapshot.KeepNewest(c.FS, c.Dir, c.Group, Kept)); err != nil {
		log.Error("old snapshots not removed", "err", err)
	}
	if trim > 0 {
		k.host.Trim(trim)
	}
}

// fail notes that the snapshot was not written. What was there before is untouched, and it is tried again. Only the first failure in
// a row is logged.
func (j *Job) fail(err error) {
	k := j.k
	if j.rotten > 0 {
		k.rotten.Store(j.rotten)
	}
	why := err.Error()
	if k.fault.Swap(&why) == nil {
		k.c.Log.Error("snapshots fail: the log grows, and at its bound no command is accepted any more", "slot", uint64(j.meta.Slot), "err", err)
	}
	k.failed.Store(true)
}
