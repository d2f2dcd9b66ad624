package engine

import (
	"bufio"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/engine/internal/session"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
	"github.com/paxbench/paxbench/wire/plant"
)

// snapshot captures a point-in-time view of the state and writes it in the background while the applier continues.
func (a *applier) snapshot() {
	if a.node.snapshotting.Inc() > snapshotsAtOnce {
		a.node.snapshotting.Dec()
		return // the snapshot is attempted again after the next slot, or by Group.retrySnapshot
	}
	j := a.g.snapshots.Begin()
	if j == nil {
		a.node.snapshotting.Dec()
		return
	}
	a.enter(callSnapshot)
	view, err := a.sm.Snapshot()
	a.enter(callNone)
	if err != nil {
		a.node.snapshotting.Dec()
		j.Failed(a.applied, fmt.Errorf("StateMachine.Snapshot: %w", err))
		return
	}
	j.Write(a.applied, a.ballot, &frozen{appendMembers(nil, a.members, a.clusterUUID), a.sessions.View(), view, a.node})
}

// snapshotsAtOnce limits how many groups write a snapshot concurrently. Each write needs a file descriptor, and state
// that changes during the write is held in memory twice.
const snapshotsAtOnce = 4

// frozen holds the sections of a snapshot in file order. It implements snapshotter.Body.
type frozen struct {
	members  []byte
	sessions *session.View
	state    Snapshot
	node     *Node
}

func (f *frozen) Encode(w io.Writer) error {
	if _, err := w.Write(f.members); err != nil {
		return err
	}
	if err := f.sessions.Encode(w); err != nil {
		return err
	}
	_, err := f.state.WriteTo(w)
	return err
}

func (f *frozen) Release() {
	f.state.Release()
	f.sessions.Release()
	f.node.snapshotting.Dec()
}

// restore replaces the state and the sessions with the contents of a snapshot. After an error, neither may be used.
func (a *applier) restore(f *snapshot.File) error {
	if f.Meta.Slot <= a.applied && !plant.Is(plant.StaleSnapshotInstalled) {
		return nil // this replica has already applied the snapshot's slot
	}
	body, err := a.g.snapshots.Open(f)
	if err != nil {
		return err
	}
	defer body.Close()
	src := bufio.NewReaderSize(body, 1<<16)
	members, uuid, err := readMembers(src)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	sessions, err := session.Decode(src, a.node.sessionLimits())
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	if plant.Is(plant.SessionsNotInSnapshot) {
		sessions.Release()
		sessions = session.New(a.node.sessionLimits())
	}
	a.sessions.Release()
	a.sessions = sessions
	a.enter(callRestore)
	err = a.sm.Restore(src)
	a.enter(callNone)
	if err != nil {
		return fmt.Errorf("engine: the state machine failed to restore %s: %w", f.Path, err)
	}
	// Read the rest of the file, in case the state machine did not. The checksum is verified only at the end of the
	// file.
	if _, err := io.Copy(io.Discard, src); err != nil {
		return err
	}
	members = a.node.paxos(a.g.id).Own(members)
	a.applied, a.ballot, a.members = f.Meta.Slot, f.Meta.Ballot, members
	if uuid.number != 0 {
		a.applyUUID(uuid, false)
	}
	a.g.snapshots.Restored(a.applied, f.Size)
	// Keep the stores in this order: g.restored, g.installed, then g.applied (in a.published). The event loop loads
	// them in the reverse order; see loop.notices.
	a.g.restored.Store(&restored{a.applied, members})
	a.g.installed.Store(uint64(a.applied))
	a.published()
	a.g.nudge()
	a.answerWaiting()
	return nil
}

// restored describes the most recently restored snapshot. The applier publishes it for the loop.
type restored struct {
	slot    wire.Slot
	members paxos.Memberships
}
