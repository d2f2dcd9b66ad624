package apply

import (
	"bufio"
	"fmt"
	"io"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Snapshot asks the applier to take a snapshot, even if none is due.
func (a *Applier) Snapshot() { a.put(item{kind: itemSnapshot, asked: true}) }

// Vacate asks the applier to take a snapshot and then discard the group's entire log, so that old log segments can be
// deleted. It returns false if an earlier snapshot request is still queued.
func (a *Applier) Vacate() bool {
	if a.shared.snapAsked.Swap(true) {
		return false
	}
	a.put(item{kind: itemSnapshot, vacate: true})
	return true
}

// RetrySnapshot asks the applier to check for an overdue snapshot, which it otherwise does only after applying a slot.
func (a *Applier) RetrySnapshot(logBytes int64, applied wire.Slot) {
	due := a.shared.jumping.Load() || a.snapshots.Overdue(logBytes, applied)
	if due && !a.shared.snapAsked.Swap(true) {
		a.put(item{kind: itemSnapshot})
	}
}

// Restore asks the applier to replace its state with a snapshot from a peer. The channel receives the result.
func (a *Applier) Restore(f *snapshot.File) <-chan error {
	done := make(chan error, 1)
	a.put(item{kind: itemRestore, file: f, done: done})
	return done
}

// Load restores a snapshot at startup, before the first Step, and returns the configurations in it. Installed does not
// report the snapshot, because the Paxos core is created from it.
func (a *Applier) Load(f *snapshot.File) (paxos.Memberships, error) {
	err := a.restore(f)
	a.shared.installed.Store(0)
	if a.Typed.sm != nil {
		a.Typed.drops.withoutOldBuild.Store(a.BackupSlot() != 0)
	}
	return a.members, err
}

// BackupSlot returns the slot of the loaded snapshot if it came from restoring a backup on several nodes, and otherwise
// 0. Such a snapshot is recognized by having no ballot and no cluster UUID. Call BackupSlot before the first Step.
func (a *Applier) BackupSlot() wire.Slot {
	if a.ballot != 0 || a.uuid.Number != 0 {
		return 0
	}
	return a.applied
}

// snapshot captures a point-in-time view of the state and writes it in the background while the applier continues.
func (a *Applier) snapshot() {
	if a.Replay.Running() || a.Typed.defersSnapshot() {
		return
	}
	if a.c.Snapshotting.Inc() > SnapshotsAtOnce {
		a.c.Snapshotting.Dec()
		return // the snapshot is attempted again after the next slot, or by RetrySnapshot
	}
	j := a.snapshots.Begin()
	if j == nil {
		a.c.Snapshotting.Dec()
		return
	}
	view, err := a.view()
	if err != nil {
		a.c.Snapshotting.Dec()
		j.Failed(a.applied, fmt.Errorf("StateMachine.Snapshot: %w", err))
		return
	}
	j.Write(a.position(), a.freeze(view))
}

// freeze completes a view of the state. The caller has counted it in Config.Snapshotting.
func (a *Applier) freeze(view api.Snapshot) *frozen {
	return &frozen{AppendMembers(nil, a.members, a.uuid, a.Version()), a.sessions.View(), a.observed(), view, a.c.Snapshotting}
}

func (a *Applier) view() (api.Snapshot, error) {
	if err := a.Typed.SnapshotsHeld(); err != nil {
		return nil, err
	}
	a.enter(callSnapshot)
	defer a.enter(callNone)
	return a.sm.Snapshot()
}

func (a *Applier) position() snapshotter.Position {
	return snapshotter.Position{Slot: a.applied, Ballot: a.ballot, Checksum: a.checksum, Notes: a.Skips.notes()}
}

// SnapshotsAtOnce limits how many groups write a snapshot concurrently. Each write needs a file descriptor, and state
// that changes during the write is held in memory twice.
const SnapshotsAtOnce = 4

// frozen holds the sections of a snapshot in file order. It implements snapshotter.Body.
type frozen struct {
	members  []byte
	sessions *session.View
	observed []byte
	state    api.Snapshot
	writing  *atomic.Int32 // see Config.Snapshotting
}

// encodeHead writes the sections that precede the state machine's data.
func (f *frozen) encodeHead(w io.Writer) error {
	if _, err := w.Write(f.members); err != nil {
		return err
	}
	if err := f.sessions.Encode(w); err != nil || f.observed == nil {
		return err
	}
	_, err := w.Write(f.observed)
	return err
}

func (f *frozen) Encode(w io.Writer) error {
	if err := f.encodeHead(w); err != nil {
		return err
	}
	write := f.state.WriteTo
	if once, ok := f.state.(upkeep.OnceWriter); ok {
		write = once.WriteOnce
	}
	_, err := write(w)
	return err
}

func (f *frozen) Release() {
	f.state.Release()
	f.sessions.Release()
	f.writing.Dec()
}

// restore replaces the state and the sessions with the contents of a snapshot. After an error, neither may be used.
func (a *Applier) restore(f *snapshot.File) error {
	if f.Meta.Slot <= a.applied && !plant.Is(plant.StaleSnapshotInstalled) {
		return nil // this replica has already applied the snapshot's slot
	}
	err := a.decode(f, func(src io.Reader) error {
		a.enter(callRestore)
		defer a.enter(callNone)
		if a.store != nil {
			return a.store.restore(f.Meta.Slot, src)
		}
		if a.kept != nil {
			src = upkeep.FinalSource{Reader: src}
		}
		return a.sm.Restore(src)
	})
	if err == nil && a.store != nil {
		err = a.store.commit(true)
	}
	if err != nil {
		return err
	}
	a.publishRestored()
	return nil
}

// publishRestored tells the loop that a durable snapshot has taken the state to the applied slot.
func (a *Applier) publishRestored() {
	a.jump = nil
	a.shared.jumping.Store(false)
	// Keep the stores in this order: restored, installed, then applied (in a.published). The event loop loads them in
	// the reverse order.
	a.shared.restored.Store(&Restored{a.applied, a.members, a.checksum})
	a.shared.installed.Store(uint64(a.applied))
	a.published()
	a.host.Progressed()
	a.Reader.answerWaiting()
}

// decode loads a snapshot or a checkpoint, and passes the state machine's part of it to state.
func (a *Applier) decode(f *snapshot.File, state func(io.Reader) error) error {
	body, err := a.snapshots.Open(f)
	if err != nil {
		return err
	}
	defer body.Close()
	src := bufio.NewReaderSize(body, 1<<16)
	members, uuid, version, err := ReadMembers(src)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	if err := CheckSupported(feature.Levels{Version: version}, a.c.Version); err != nil {
		return fmt.Errorf("%s: %w: %w", f.Path, ErrSnapshotVersion, err)
	}
	sessions, err := session.Decode(src, a.c.Sessions)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	if err := CheckRetired(version, sessions.Commands, a.c.VersionMin); err != nil {
		sessions.Release()
		return fmt.Errorf("engine: %s: %w", f.Path, err)
	}
	if plant.Is(plant.SessionsNotInSnapshot) {
		sessions.Release()
		sessions = session.New(a.c.Sessions)
	}
	a.sessions.Release()
	a.sessions = sessions
	if o := a.c.Observer; o != nil {
		if err := o.Load(src); err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	head, err := src.Peek(len(upkeep.SchemaSnapshot))
	if err != nil && err != io.EOF {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	if a.Typed.sm == nil && string(head) == upkeep.SchemaSnapshot {
		return fmt.Errorf("engine: %s: %w", f.Path, errNotTyped)
	}
	if err := state(src); err != nil {
		return fmt.Errorf("engine: the state machine failed to restore %s: %w", f.Path, err)
	}
	// Read the rest of the file, in case the state machine did not. The checksum is verified only at the end of the
	// file.
	if _, err := io.Copy(io.Discard, src); err != nil {
		return err
	}
	if version > 0 || a.Typed.sm != nil {
		a.snapshots.VersionFrom(f.Meta.Slot) // the file does not say when the version rose, or which build wrote it
	}
	a.shared.version.Store(int32(version))
	a.Typed.stateReplaced()
	a.Skips.load(f.Meta)
	members = a.host.OwnMembers(members)
	a.applied, a.ballot, a.checksum, a.members = f.Meta.Slot, f.Meta.Ballot, f.Meta.Checksum, members
	if uuid.Number != 0 && !(a.uuid.Confirmed && plant.Is(plant.SnapshotKeepsUUID)) {
		a.setUUID(uuid) // the UUID so far may be an earlier cluster's
	}
	a.snapshots.Restored(a.applied, f.Size, f.Raw)
	return nil
}

// Restored describes the most recently restored snapshot. The applier publishes it for the loop.
type Restored struct {
	Slot     wire.Slot
	Members  paxos.Memberships
	Checksum uint32
}
