package snapshotter

import (
	"cmp"
	"errors"
	"io"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Job is a snapshot being written. A group has at most one at a time.
type Job struct {
	k       *Keeper
	meta    snapshot.Meta
	body    Body
	trim    wire.Slot // trim point for the log once the snapshot is durable, or 0
	damaged uint64    // slot of the newest damaged snapshot, or 0
	all     bool      // trim the log all the way to the snapshot's slot
	extra   bool      // the snapshot only saves a new version
	state   int64     // the size of the state, or 0 if it is unknown
	began   int64     // a Host.Now time; set only for a store
	stream  *Stream   // takes the snapshot in place of a file, if it is set
}

// Body is a point-in-time view of the state. Release is called exactly once, even after an error.
type Body interface {
	Encode(w io.Writer) error
	Release()
}

// Begin starts a snapshot. It returns nil if another snapshot is being written or restored, or if the node is stopping.
// Only the applier may call it, and it must then call Write or Failed on the Job.
func (k *Keeper) Begin() *Job {
	if k.stopping() {
		return nil
	}
	if !k.Claim() {
		return nil // retried after the next slot
	}
	if k.store != nil {
		return &Job{k: k, began: k.host.Now(), stream: k.takeStream()}
	}
	if k.VersionUnsaved() && !k.all && k.damaged.Load() == 0 && k.marks.behind() < k.interval() {
		// Leave the schedule as it is, or all members would take every later snapshot at the same time too.
		return &Job{k: k, extra: true}
	}
	// The log must reach back to the previous snapshot even if the interval has just shrunk.
	interval := max(k.interval(), min(k.marks.behind(), k.stretched(k.stretch.peak.Load())))
	j := &Job{k: k, damaged: k.damaged.Swap(0), trim: k.marks.taken(k.affordable(k.retained(interval))), all: k.all}
	j.state = k.stateBytes()
	k.all = false
	if plant.Is(plant.TrimBeforeSnapshot) && j.trim > 0 {
		k.host.Trim(j.trim)
	}
	return j
}

// Read takes a view of the state, and passes its snapshot to hash in the background, without writing a file. It then calls
// done with the result, or with nil after an error or while a snapshot is being written. Only the applier may call it.
func (k *Keeper) Read(take func() (api.Snapshot, error), hash func(io.Reader) ([]byte, error), done func([]byte)) {
	if !k.Claim() {
		done(nil)
		return
	}
	var sum []byte
	finish := func(err error) {
		if <-k.busy; err != nil {
			sum = nil
			k.c.Log.Warn("the state could not be hashed", "err", err)
		}
		if k.store != nil && errors.Is(err, api.ErrStoreFailed) {
			k.Fail(err)
		}
		done(sum)
	}
	view, err := take()
	if err != nil {
		finish(err)
	} else if !k.host.Go(func() {
		r, w := io.Pipe()
		hashed := make(chan error)
		go func() {
			var err error
			sum, err = hash(r)
			r.CloseWithError(err)
			hashed <- err
		}()
		_, err := view.WriteTo(&writer{Writer: w, k: k, nowhere: true})
		view.Release()
		w.CloseWithError(err)
		finish(cmp.Or(err, <-hashed))
	}) {
		view.Release()
		finish(ErrStopping)
	}
}

// Failed ends the job because the state at slot s could not be captured.
func (j *Job) Failed(s wire.Slot, err error) {
	j.meta.Slot = s
	if j.stream != nil {
		j.stream.err = err
		close(j.stream.ready)
	}
	if j.extra && errors.Is(err, ErrNoSave) {
		j.k.VersionRose(0)
	} else {
		j.fail(err)
	}
	<-j.k.busy
}

// Position is the point in the log at which a snapshot or a checkpoint is taken; see snapshot.Meta.
type Position struct {
	Slot     wire.Slot
	Ballot   wire.Ballot
	Checksum uint32
	Notes    string
}

// saving tells the host that the state at p is about to be written, and returns the header for it.
func (k *Keeper) saving(p Position) snapshot.Meta {
	k.host.Saving(p.Slot)
	return snapshot.Meta{Cluster: k.c.Cluster, Group: k.c.Group, Slot: p.Slot, Ballot: p.Ballot, Checksum: p.Checksum,
		Notes: p.Notes}
}

// Write writes body, the state at p, in the background while the applier continues.
func (j *Job) Write(p Position, body Body) {
	k := j.k
	j.body, j.meta = body, k.saving(p)
	if plant.Is(plant.BatchAppliedAgain) {
		j.meta.Slot--
	}
	if j.all {
		j.trim = p.Slot
	}
	run := j.run
	if j.stream != nil {
		run = j.runStream
	}
	if !k.host.Go(run) {
		body.Release()
		<-k.busy
	}
}

// run writes the snapshot, and then lets the log be trimmed.
func (j *Job) run() {
	k, c := j.k, &j.k.c
	body := &writer{k: k}
	_, size, err := snapshot.Write(c.FS, c.Dir, j.meta, func(w io.Writer) error {
		body.Writer = w
		return j.body.Encode(body)
	})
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
		return // the file is complete, but another process may own the directory by now
	}
	log := c.Log.With("slot", uint64(j.meta.Slot))
	replaying := uint64(j.meta.Slot) < j.damaged // the replay of the log has yet to reach the damaged snapshot
	if j.damaged > 0 && !replaying && c.Replaced != nil {
		c.Replaced()
	}
	k.Count.Written.Add(1)
	k.clearFault("slot", uint64(j.meta.Slot))
	k.used()
	log.Info("snapshot written", "bytes", size, "trim", uint64(j.trim))
	previous := wire.Slot(k.newest.Swap(uint64(j.meta.Slot)))
	if !j.extra {
		k.size.Store(size)
		k.sizedAt.Store(j.state)
		k.stretch.state.Store(body.written)
	}
	trim, oldest := k.pin(j.trim), j.meta.Slot // a store needs no fallback
	if k.store == nil {
		oldest = trim
	}
	if replaying { // one fallback is enough, and a long replay could fill the disk with more
		oldest = max(oldest, min(previous, j.meta.Slot))
	}
	// Keep snapshots at or after the trim point as fallbacks in case a newer one is damaged. Limit their number,
	// because a long log reaches back to many.
	err = snapshot.RemoveOlder(c.FS, c.Dir, c.Group, oldest)
	if replaying {
		// The newest snapshots are damaged, so keeping only them would lose this one.
		k.damaged.Store(j.damaged)
	} else {
		kept := Kept
		if !k.AffordsFallbacks() {
			kept = 1
			k.sole.Store(uint64(j.meta.Slot))
		}
		err = errors.Join(err, snapshot.KeepNewest(c.FS, c.Dir, c.Group, kept))
	}
	if err != nil {
		log.Error("old snapshots not removed", "err", err)
	}
	if trim > 0 {
		k.host.Trim(trim)
	}
}

// fail records that the snapshot failed, so that it is retried. Existing snapshots are unaffected. Only the first of
// consecutive failures is logged.
func (j *Job) fail(err error) {
	k := j.k
	if j.damaged > 0 {
		k.damaged.Store(j.damaged)
	}
	if now := k.host.Now(); k.store != nil {
		k.store.retryAt.Store(now + min(now-j.began, int64(snapshotIdle))) // a large snapshot that keeps failing must not occupy the disk
		k.failWaiting(err)
		if errors.Is(err, api.ErrStoreFailed) {
			k.Fail(err)
		}
	} else {
		defer k.failed.Store(true)
	}
	k.noteFault(j.meta.Slot, err)
}

func (k *Keeper) noteFault(s wire.Slot, err error) {
	why := err.Error()
	switch {
	case k.fault.Swap(&why) != nil:
	case k.store != nil && !k.failed.Load():
		k.c.Log.Error("snapshots fail: this node cannot serve backups or lagging peers", "slot", uint64(s), "err", err)
	default:
		k.c.Log.Error("snapshots fail: the log keeps growing, and commands will be rejected once it is full", "slot",
			uint64(s), "err", err)
	}
}

func (k *Keeper) clearFault(attrs ...any) {
	if k.fault.Swap(nil) != nil {
		k.c.Log.Info("snapshots no longer fail", attrs...)
	}
}
