package snapshotter

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// store is the Keeper's state for a state machine that stores its own state. The log is then trimmed behind the store's
// commits. A snapshot is written only when a peer or a backup asks for one, and is removed when it is no longer used.
type store struct {
	node   wire.NodeID
	buffer WriteBuffer // nil if the store is not one

	// These fields are owned by the applier.
	checkpointBytes int64        // size of the last checkpoint
	trims           [2]trimPoint // for the last two checkpoints, which are the ones that the store may yet confirm
	closing         bool         // the node has stopped, but still holds the directory for a last commit
	keepLog         bool         // see KeepLog

	expedited atomic.Bool // see ExpediteCommit

	dueAt   aligned.Int64  // when a commit must begin or be confirmed, or 0 if all applied slots are durable
	durable aligned.Uint64 // slot of the last durable commit
	trimmed aligned.Uint64 // the log holds the slots after this one

	files   atomic.Bool   // there may be snapshot files
	readers atomic.Int32  // calls to Latest in progress
	usedAt  aligned.Int64 // when a snapshot file was last written, opened or sent
	retryAt aligned.Int64 // no snapshot is written for a peer before this time

	stream    atomic.Pointer[Stream] // see Offer
	streaming atomic.Pointer[Stream] // the Stream that is being written, or nil
}

// trimPoint says how far the log may be trimmed once the commit of a slot is durable.
type trimPoint struct{ slot, trim wire.Slot }

// A commit is due after this many commands or bytes of log. That bounds the size of the store's transactions, and the
// work after a restart.
const (
	commitCommands = 16 << 10
	commitBytes    = 8 << 20
)

// A WriteBuffer is a store that bounds its transactions itself. It commits when its buffer is full, or after
// bufferedCommitBytes of log, so a key that is written often reaches the disk rarely.
type WriteBuffer interface{ WriteBufferFull() bool }

const bufferedCommitBytes = 32 << 20

// commitAge is how long an applied slot may wait for its commit to begin. It bounds the work after a crash if commands are
// slow or rare.
const commitAge = 10 * time.Second

// Uncommitted notes that the store has executed commands since its last commit. Only the applier may call it.
func (k *Keeper) Uncommitted() {
	if k.store.dueAt.Load() == 0 {
		k.store.dueAt.Store(k.host.Now() + int64(commitAge))
	}
}

// Committing notes that a commit continues in the background. The applier confirms it after commitAge, unless another
// commit does so earlier. Only the applier may call it.
func (k *Keeper) Committing() { k.store.dueAt.Store(k.host.Now() + int64(commitAge)) }

// CommitOverdue reports whether the applier must begin or confirm a commit, because of its age or of ExpediteCommit.
func (k *Keeper) CommitOverdue() bool {
	at := k.store.dueAt.Load()
	return k.store.expedited.Load() || at != 0 && k.host.Now() >= at
}

// ExpediteCommit asks for a store's uncommitted slots to be made durable at once, and reports whether that is a new
// request. A full log needs it: it cannot be trimmed without a commit, and takes no further slot that could trigger one.
// After a failed checkpoint it does nothing, because a retry is scheduled.
func (k *Keeper) ExpediteCommit() bool {
	if k.store == nil || k.store.dueAt.Load() == 0 || k.failed.Load() {
		return false
	}
	return !k.store.expedited.Swap(true)
}

// TakeExpedited reports whether ExpediteCommit has made a request since the last call. Only the applier may call it.
func (k *Keeper) TakeExpedited() bool { return k.store.expedited.Swap(false) }

// Closing permits one more checkpoint after the node has stopped, and reports whether there is anything to commit.
func (k *Keeper) Closing() bool {
	k.store.closing = true
	return k.store.dueAt.Load() != 0
}

// UseWriteBuffer lets b decide when a commit is due. Call it after UseStore.
func (k *Keeper) UseWriteBuffer(b WriteBuffer) { k.store.buffer = b }

// snapshotIdle is how long an unused snapshot is kept, so that an interrupted transfer can resume.
const snapshotIdle = time.Minute

// UseStore switches the Keeper to a state machine that stores its own state. Call it before Recovered.
func (k *Keeper) UseStore(node wire.NodeID) error {
	k.store = &store{node: node}
	k.store.usedAt.Store(k.host.Now())
	newest, err := NewestName(k.c.FS, k.c.Dir, k.c.Group)
	k.store.files.Store(newest > 0)
	if err != nil {
		return err
	}
	return snapshot.Clean(Checkpoints(k.c.FS), k.c.Dir, k.c.Group, 0)
}

// Durable returns the last slot that is stored outside the log, in a snapshot or in the store.
func (k *Keeper) Durable() wire.Slot {
	if k.store == nil {
		return k.Newest()
	}
	return max(k.Newest(), wire.Slot(k.store.durable.Load()))
}

// CommittedSlot returns the slot of the store's last durable commit.
func (k *Keeper) CommittedSlot() wire.Slot { return wire.Slot(k.store.durable.Load()) }

// CheckpointFailed reports whether the last checkpoint could not be written. A retry is then scheduled.
func (k *Keeper) CheckpointFailed() bool { return k.failed.Load() }

// CommitDue reports whether the store should commit, given the commands since its last commit and their
// uncompressed size. After a failed checkpoint, it is true only if retry is set. Only the applier may call it.
func (k *Keeper) CommitDue(commands uint64, rawBytes int64, retry bool) bool {
	if k.failed.Load() {
		return retry
	}
	behind, buffer := max(k.marks.behind(), rawBytes), k.store.buffer
	if buffer != nil && buffer.WriteBufferFull() {
		return true
	}
	if behind < min(k.store.checkpointBytes, k.c.Every) { // large sessions must not cost more to write than the log
		return false
	}
	if buffer != nil {
		return behind >= k.limit.cap(min(k.c.Every, bufferedCommitBytes))
	}
	return commands >= commitCommands || behind >= min(k.c.Every, commitBytes)
}

// Committed records that the store has made slot s durable, and trims the log behind it. If all is set, it retains no
// log for lagging peers. Only the applier may call it.
func (k *Keeper) Committed(s wire.Slot, all bool) {
	st := k.store
	if k.stopping() {
		return // another process may own the directory by now
	}
	if st.durable.Swap(uint64(s)) != uint64(s) {
		st.dueAt.Store(0)
		if err := k.DropCheckpoints(s); err != nil {
			k.c.Log.Error("old checkpoints not removed", "err", err)
		}
	}
	if st.keepLog {
		return
	}
	var trim wire.Slot
	for _, t := range st.trims {
		if t.slot == s || plant.Is(plant.TrimBeforeSnapshot) {
			trim = t.trim
		}
	}
	if all {
		trim = s
	}
	if trim = k.pin(trim); uint64(trim) > st.trimmed.Load() || all && trim > 0 {
		st.trimmed.Store(max(uint64(trim), st.trimmed.Load()))
		k.host.Trim(trim)
	}
}

// KeepLog stops trimming the log and removing snapshots, because the store's commits will not survive a restart. Only
// the applier may call it.
func (k *Keeper) KeepLog() {
	k.store.keepLog = true
	k.AbortStream()
}

// wanted reports whether a transfer is waiting for a snapshot to be written.
func (k *Keeper) wanted() bool {
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	for _, x := range k.sends.byPeer {
		if !x.over && x.slot == 0 && k.awaits(x) {
			return true
		}
	}
	return false
}

// awaits reports whether the transfer x needs a newer snapshot than there is.
func (k *Keeper) awaits(x *send) bool { return k.Newest() < x.need && x.failed.Load() == nil }

// failWaiting ends the transfers that wait for a snapshot, because writing one has failed. Otherwise the node would keep
// writing snapshots for a peer that may be gone. A peer that still needs one asks again.
func (k *Keeper) failWaiting(err error) {
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	for _, x := range k.sends.byPeer {
		if !x.over && x.slot == 0 && k.awaits(x) {
			x.failed.Store(&err)
		}
	}
}

// Wanted reports whether a snapshot should be written now for a peer.
func (k *Keeper) Wanted() bool { return k.MayRetry() && k.wanted() }

// MayRetry reports whether the pause after a failed snapshot is over.
func (k *Keeper) MayRetry() bool { return k.host.Now() >= k.store.retryAt.Load() }

// unused reports whether there are snapshot files that the node and its peers no longer need.
func (k *Keeper) unused() bool {
	st := k.store
	if !st.files.Load() || st.readers.Load() > 0 || k.host.Now()-st.usedAt.Load() < int64(snapshotIdle) ||
		uint64(k.Newest()) > st.durable.Load() {
		return false
	}
	k.sends.mu.Lock()
	defer k.sends.mu.Unlock()
	for _, x := range k.sends.byPeer {
		if !x.over {
			return false
		}
	}
	return true
}

// RemoveUnused removes unused snapshots in the background. Only the applier may call it.
func (k *Keeper) RemoveUnused() {
	if !k.unused() || k.store.keepLog {
		return
	}
	select {
	case k.busy <- struct{}{}:
	default:
		return
	}
	k.newest.Store(0)
	k.store.files.Store(false)
	covered := wire.Slot(k.store.durable.Load())
	if !k.host.Go(func() {
		if err := snapshot.RemoveOlder(k.c.FS, k.c.Dir, k.c.Group, covered+1); err != nil {
			k.c.Log.Error("old snapshots not removed", "err", err)
		}
		<-k.busy
	}) {
		<-k.busy
	}
}

// used postpones the removal of the snapshot files.
func (k *Keeper) used() {
	if st := k.store; st != nil {
		st.usedAt.Store(k.host.Now())
		st.files.Store(true)
	}
}

// A store stops its node if the disk is full, so a snapshot leaves as much space free as the state takes, up to
// the reserve. It checks that after every spareStep bytes. Only a state that is smaller than the reserve may take part of it.
const spareStep = 8 << 20

// spare returns the space that a snapshot of the given size must leave. The reserve is 0 unless the node measures it.
func (k *Keeper) spare(size int64) int64 { return min(size, k.reserve.Load()+2*spareStep) }

// checkSpace returns an error if a snapshot that has written the given number of bytes must not grow further.
func (k *Keeper) checkSpace(written int64) error {
	if k.store == nil {
		return nil
	}
	if free := k.free(); free != UnknownSpace && free < k.spare(max(written, k.nextSize())) {
		return fmt.Errorf("the disk needs space for a copy of the state: %w", syscall.ENOSPC)
	}
	return nil
}

// Room returns the free space that the next snapshot needs, given the size of the state.
func (k *Keeper) Room(state uint64) uint64 {
	if k.store == nil {
		return uint64(k.size.Load())
	}
	return state + uint64(k.spare(int64(state)))
}

var errOutdated = errors.New("engine: the newest snapshot is damaged or missing")

// Fail stops the node because of an error of the state machine.
func (k *Keeper) Fail(err error) { k.host.Fail(err) }
