package apply

import (
	"errors"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// store is the applier's state for a DiskStateMachine that is open.
type store struct {
	a       *Applier
	sm      api.DiskStateMachine
	syncDir func() error // makes the names of the store's files durable

	last, previous commit // the last two commits; previous is zero after a restore
	finished       bool   // last is durable
	commands       uint64 // commands executed up to last.slot
	rawBytes       int64  // uncompressed size of the slots after last.slot
	migrated       bool   // the version has risen after last.slot

	deleted bool   // a commit has returned upkeep.ErrStoreDeleted, so none is attempted any more
	paused  bool   // the applier is dead only because a deleted store can hold no more; it still saves the state
	scrubAt []byte // the position of the scrub, or nil between two passes
}

type commit struct {
	slot wire.Slot
	mark string
}

// Machine returns the state machine.
func (a *Applier) Machine() api.StateMachine { return a.sm }

// UseStore tells the applier that its DiskStateMachine has been opened. CloseStore must then be called, even after an
// error. Call UseStore before Load.
func (a *Applier) UseStore(node wire.NodeID, syncDir func() error) error {
	a.store = &store{a: a, sm: a.sm.(api.DiskStateMachine), syncDir: syncDir, finished: true}
	if err := syncDir(); err != nil {
		return err
	}
	if s, ok := a.sm.(upkeep.Scrubbed); ok {
		a.store.scrubAt = s.SavedScrub()
	}
	err := a.snapshots.UseStore(node)
	if b, ok := a.sm.(snapshotter.WriteBuffer); ok {
		a.snapshots.UseWriteBuffer(b)
	}
	if w, ok := a.sm.(upkeep.Wakeable); ok {
		w.UseWakeup(func() { a.put(item{kind: itemSnapshot}) })
	}
	return err
}

// OnDisk reports whether the state machine is an open DiskStateMachine.
func (a *Applier) OnDisk() bool { return a.store != nil }

// CloseStore closes the DiskStateMachine, if there is one. If commit is set, it first commits the applied slots, so that
// the next start need not repeat them. The applier and the snapshot writer must have stopped.
func (a *Applier) CloseStore(commit bool) (err error) {
	if a.store == nil {
		return nil
	}
	if commit && !a.dead && !a.Replay.Running() && a.snapshots.Closing() {
		err = a.store.commit(true)
	}
	a.sessions.Release()
	if cerr := a.store.sm.Close(); cerr != nil {
		err = errors.Join(err, fmt.Errorf("engine: DiskStateMachine.Close: %w", cerr))
	}
	return err
}

// LoadCheckpoint is like Load, for the checkpoint f that belongs to the store's mark.
func (a *Applier) LoadCheckpoint(f *snapshot.File, mark string) (paxos.Memberships, error) {
	if err := a.decode(f, func(io.Reader) error { return nil }); err != nil {
		return nil, err
	}
	a.published()
	// Repeat the commit. The last process may have died before its fsync, which would leave it only in the page cache.
	a.store.last, a.store.commands = commit{a.applied, mark}, a.sessions.Commands
	if err := a.store.callCommit(); err != nil {
		return nil, err
	}
	return a.members, a.store.commit(true)
}

// commit commits the applied slots. If wait is set, it returns only when they are durable. If the checkpoint cannot be
// written, nothing is committed, and a retry is scheduled. Nor does a deleted store commit. An error is fatal.
func (st *store) commit(wait bool) error {
	if st.a.applied > st.last.slot && !st.deleted {
		head := frozen{members: AppendMembers(nil, st.a.members, st.a.uuid, st.a.Version()), sessions: st.a.sessions.View(),
			observed: st.a.observed()}
		mark, ok := st.a.snapshots.Checkpoint(st.a.position(), head.encodeHead)
		head.sessions.Release()
		if !ok {
			return nil
		}
		st.previous = st.last
		st.last = commit{st.a.applied, mark.String()}
		st.commands = st.a.sessions.Commands
		st.rawBytes = 0
		st.migrated = false
		if err := st.callCommit(); err != nil {
			return err
		}
	}
	if !wait || st.finished || st.deleted {
		return nil
	}
	if err := st.callCommit(); err != nil || st.finished || st.deleted {
		return err
	}
	return fmt.Errorf("engine: DiskStateMachine.Commit did not return the mark %q when it was called with it again",
		st.last.mark)
}

// commitUpTo commits the commands up to the applied slot s, unless that has been done, and reports whether they are
// durable. A barrier needs that, because its caller may read the store outside the open transaction.
func (st *store) commitUpTo(s wire.Slot) bool {
	durable := func() bool {
		unchanged := st.finished && st.commands == st.a.sessions.Commands && !st.migrated
		return st.a.snapshots.CommittedSlot() >= s || unchanged
	}
	if !st.a.dead && !durable() && !st.a.snapshots.CheckpointFailed() {
		st.a.stopOn(st.commit(true))
	}
	return !st.a.dead && durable()
}

func (st *store) callCommit() error {
	st.a.enter(callCommit)
	durable, err := st.sm.Commit(st.last.mark)
	st.a.enter(callNone)
	if errors.Is(err, upkeep.ErrStoreDeleted) {
		st.deleted, st.finished = true, false
		st.a.Scrubber.loseStore(err)
		return nil
	} else if err != nil {
		return fmt.Errorf("engine: DiskStateMachine.Commit of slot %d: %w", st.last.slot, err)
	}
	st.finished = durable == st.last.mark
	if st.finished {
		st.a.snapshots.Committed(st.last.slot, false)
	} else if durable == st.previous.mark && durable != "" {
		st.a.snapshots.Committed(st.previous.slot, false)
	}
	if !st.finished {
		st.a.snapshots.Committing()
	}
	return nil
}

// commitIfDue commits if enough has been applied since the last commit. retry permits repeating a failed checkpoint.
func (st *store) commitIfDue(retry bool) {
	if st.a.dead {
		return
	}
	if st.migrated && (retry || !st.a.snapshots.CheckpointFailed()) {
		st.a.stopOn(st.commit(true))
	}
	if !st.a.dead && st.a.snapshots.CommitDue(st.a.sessions.Commands-st.commands, st.rawBytes, retry) {
		// A deleted store keeps its writes in memory. If that ran out, the last copy of the state could be lost.
		st.a.dead = st.deleted
		st.paused = st.deleted
		st.a.stopOn(st.commit(false))
	}
}

// maintain handles an itemSnapshot for a DiskStateMachine.
func (st *store) maintain(it *item) {
	if st.a.Replay.Running() { // a transaction must not grow without bounds, but age and requests can wait
		st.commitIfDue(true)
		return
	}
	wanted := (it.asked || st.a.snapshots.Wanted()) && !st.a.snapshots.Busy()
	needed := st.a.snapshots.TakeExpedited() || wanted || it.vacate
	if !needed && !st.a.snapshots.CommitOverdue() {
		st.commitIfDue(true)
		st.a.snapshots.RemoveUnused()
		return
	}
	if !needed && st.last.slot < st.a.applied { // waiting would stall the commands of every replica at the same moment
		st.a.stopOn(st.commit(false))
		return
	}
	st.a.stopOn(st.commit(true))
	uncommitted := st.last.slot < st.a.applied && !st.deleted
	if st.a.dead || uncommitted {
		return
	}
	if it.vacate && !st.deleted {
		st.a.snapshots.Committed(st.a.applied, true)
	}
	if wanted {
		st.a.snapshot()
	}
}

// restore replaces the store's state with the snapshot of slot s.
func (st *store) restore(s wire.Slot, src io.Reader) error {
	if err := st.a.snapshots.DropCheckpoints(s + 1); err != nil {
		return err
	}
	*st = store{a: st.a, sm: st.sm, syncDir: st.syncDir, finished: true}
	if err := st.a.sm.Restore(src); err != nil {
		return err
	}
	return st.syncDir()
}
