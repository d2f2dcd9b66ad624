package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// source is one of the old cluster's data directories, or a backup.
type source struct {
	dir      string
	lock     io.Closer // nil if the directory is not locked
	id       wal.Identity
	stored   identity.Saved
	settings identity.Descriptor
	version  int    // the state machine version in the descriptor file
	groups   int    // the number of groups in that file, or 0
	doubt    string // why this directory may lack votes, judging by its own contents; "" if no reason
	voted    bool   // the log holds a vote or a learned value
	states   map[wire.GroupID]*paxos.State
	snaps    map[wire.GroupID]*snapshot.File // the newest snapshot or checkpoint

	confirmed []Confirmed // see ConfirmedFile

	newStore func(wire.GroupID) api.DiskStateMachine // see RefoundConfig.NewStore
	stores   map[*snapshot.File]api.DiskStateMachine // the open store of each checkpoint in snaps

	trimmed map[wire.GroupID]wire.Slot // each group's log begins after this slot
	damaged map[wire.GroupID]error     // why a group's store cannot be used

	// unproven holds the slot of each unusable snapshot, until the log has shown that it reaches that far.
	unproven map[wire.GroupID]wire.Slot
}

func newSource(dir string) *source {
	return &source{dir: dir, states: map[wire.GroupID]*paxos.State{}, snaps: map[wire.GroupID]*snapshot.File{},
		stores: map[*snapshot.File]api.DiskStateMachine{}, trimmed: map[wire.GroupID]wire.Slot{},
		damaged: map[wire.GroupID]error{}, unproven: map[wire.GroupID]wire.Slot{}}
}

func (s *source) close() error {
	for _, st := range s.states {
		st.Close()
	}
	for _, sm := range s.stores {
		_ = sm.Close() // the store was only read
	}
	if s.lock == nil {
		return nil
	}
	return s.lock.Close()
}

// read locks and reads the data directory. It fails if a node is running on the directory.
func (s *source) read(c Settings) error {
	if err := CheckFinished(s.dir); err != nil {
		return err
	}
	fsys := c.DirFS()
	lock, err := wal.Hold(fsys, c.WALDir())
	switch {
	case err == nil:
		s.lock = lock
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrNotExist):
		// Continue without the lock. The directory is read-only, or it has no log, which is reported below.
	default:
		return fmt.Errorf("engine: %s: %w", s.dir, err)
	}
	rep, err := inspectTrims(fsys, c.WALDir(), s.trimmed)
	if errors.Is(err, wal.ErrNotBootstrapped) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("engine: %s: %w", s.dir, ErrNoData)
	}
	if err != nil {
		return fmt.Errorf("engine: %s cannot be read completely: %w", s.dir, err)
	}
	s.id = rep.Identity
	s.confirmed, _ = ReadConfirmed(fsys, s.dir) // a damaged file is no evidence
	s.stored, err = identity.ReadSaved(fsys, filepath.Join(s.dir, IdentityFile))
	if errors.Is(err, identity.ErrDamaged) {
		s.doubt = "its file " + IdentityFile + " is damaged"
	} else if err != nil {
		return err
	}
	if err := s.readSettings(fsys); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(s.dir, FenceFile)); err == nil {
		s.doubt = "its node was stopped for running a second cluster, and the real cluster has other data"
	}
	if _, err := os.Stat(filepath.Join(s.dir, DivergedFile)); err == nil {
		s.doubt = "its node was stopped because other members had chosen different values"
	}
	s.doubt = cmp.Or(tailDoubt(&rep), rep.Suspect, s.stored.RecoveryReason, s.doubt)
	if err := s.load(&c); err != nil {
		return fmt.Errorf("engine: %s: %w", s.dir, err)
	}
	if s.stored.UUID == 0 {
		return s.findUUID()
	}
	return nil
}

// readSettings sets s.settings from the log's identity and the descriptor file, which older builds do not write.
func (s *source) readSettings(fsys vfs.FS) error {
	file, err := identity.ReadDescriptor(fsys, s.dir)
	logged := Settings{}.asLogged(s.id)
	s.settings, s.version = logged.descriptor(), file.Version
	s.settings[identity.Groups] = strconv.Itoa(groupsOf(s.id.Protocol))
	s.groups, _ = strconv.Atoi(file.Descriptor[identity.Groups])
	s.settings.Fill(file.Descriptor, identity.Members, identity.StateMachine, identity.Origin)
	return err
}

// tailDoubt returns the reason why acknowledged records may be missing from the end of a log, or "".
func tailDoubt(rep *wal.Report) string {
	switch {
	case rep.Verdict.Torn:
		return fmt.Sprintf("the last write of its log is torn or damaged (%s, offset %d)",
			filepath.Base(rep.Verdict.File), rep.Verdict.Offset)
	case rep.Segments[len(rep.Segments)-1].Relaxed > 0:
		return "its node acknowledged writes before it synced them, because the fsync policy was not always"
	}
	return ""
}

// load reads the snapshots and the log of all groups.
func (s *source) load(c *Settings) error {
	auxiliary := s.auxiliary()
	for g := range snapshotGroups(c.SnapshotFS, c.SnapDir()) {
		if _, err := s.state(c, g); err != nil {
			return err
		}
	}
	_, err := wal.InspectFS(c.DirFS(), c.WALDir(), func(e *wal.Entry) error {
		r := &e.Record
		if r.Kind == wire.KindRecMembers {
			return nil
		}
		st, err := s.state(c, r.Group)
		if err != nil {
			return err
		}
		switch f := s.snaps[r.Group]; {
		case r.Kind == wire.KindRecPromise:
		case r.Kind != wire.KindRecTrim, auxiliary:
			s.voted = s.voted || !holdsJump(r) // a restore writes that vote
			if r.Slot >= s.unproven[r.Group] {
				delete(s.unproven, r.Group)
			}
		case s.damaged[r.Group] != nil: // see checkDamaged
		case r.Slot > 0 && f == nil:
			return &api.MissingError{Group: r.Group, Trimmed: r.Slot}
		case r.Slot > 0 && f.Meta.Slot < r.Slot:
			return &api.MissingError{Group: r.Group, Trimmed: r.Slot, Snapshot: f.Meta.Slot,
				Err: errors.Join(f.Refused...)}
		}
		return st.Load(r)
	})
	if len(s.unproven) > 0 {
		s.doubt = "it has a snapshot that cannot be used, and its log ends before that snapshot"
	}
	return err
}

// state returns group g's acceptor state. The first call creates it from the group's newest snapshot.
func (s *source) state(c *Settings, g wire.GroupID) (*paxos.State, error) {
	if st := s.states[g]; st != nil {
		return st, nil
	}
	if s.auxiliary() {
		s.states[g] = paxos.NewAuxiliaryState()
		return s.states[g], nil
	}
	f, err := s.newest(c, g)
	if versionErr := otherVersion(f, err); versionErr != nil {
		return nil, versionErr
	}
	switch {
	case s.damaged[g] != nil && (err != nil || f.Meta.Slot < s.trimmed[g]):
		s.states[g] = paxos.NewState(s.trimmed[g]) // the votes still count
	case err == nil:
		s.snaps[g], s.states[g] = f, paxos.NewState(f.Meta.Slot)
	case errors.Is(err, snapshot.ErrNone), errors.Is(err, fs.ErrNotExist):
		s.states[g] = paxos.NewState(0)
	case errors.As(err, new(*snapshot.AllRefusedError)) && s.trimmed[g] == 0: // the log may have every slot
		s.states[g] = paxos.NewState(0)
		s.unproven[g], err = snapshotter.NewestName(c.SnapshotFS, c.SnapDir(), g)
		return s.states[g], err
	default:
		return nil, err
	}
	return s.states[g], nil
}

// newest returns the checkpoint of group g's store, and opens that store. If there is none, or if a snapshot is newer,
// it returns the snapshot.
func (s *source) newest(c *Settings, g wire.GroupID) (*snapshot.File, error) {
	c.Cluster, c.Node = s.id.Cluster, s.id.Node
	snap, err := snapshot.Latest(c.SnapshotFS, c.SnapDir(), c.Cluster, g)
	if last := c.lastCommit(g); last == 0 || err == nil && snap.Meta.Slot >= last {
		return snap, err
	}
	if s.newStore == nil {
		return nil, fmt.Errorf("the state is in the store in %s: set RefoundConfig.NewStore to read it", c.StoreDir(g))
	}
	sm := s.newStore(g)
	f, failed := c.openStore(g, sm)
	if failed != nil && !isDamage(failed) {
		return nil, failed
	}
	if f == nil {
		s.damaged[g] = cmp.Or(failed, c.unusableStore(g, errors.New("it is empty or outdated")))
		return snap, err
	}
	if s.stores[f] = sm; err == nil && snap.Meta.Slot > f.Meta.Slot {
		return snap, nil
	}
	return f, nil
}

// auxiliary reports whether the directory belongs to an auxiliary node.
func (s *source) auxiliary() bool {
	return slices.Contains(Settings{}.asLogged(s.id).Auxiliary, s.id.Node)
}

// eachChosen calls fn for each slot of group g, from first on, that the directory knows to be chosen.
func (s *source) eachChosen(g wire.GroupID, first wire.Slot, fn func(wire.Slot, wire.Batch) error) error {
	if s.states[g] == nil {
		return nil
	}
	if s.damaged[g] != nil {
		first = max(first, s.trimmed[g]+1)
	}
	return paxos.Salvage(paxos.Config{}, first, []*paxos.State{s.states[g]}, func(at wire.Slot, v paxos.Salvaged) error {
		if !v.Known {
			return nil
		}
		return fn(at, v.Value)
	})
}

// findUUID looks for a confirmed cluster UUID in group 1's snapshot and log. It is for a directory that was copied
// without its identity file.
func (s *source) findUUID() error {
	if s.auxiliary() {
		return nil
	}
	first := wire.Slot(1)
	if f := s.snaps[1]; f != nil {
		_, uuid, err := snapshotMembers(f)
		if err != nil {
			return err
		}
		first, s.stored.UUID, s.stored.Confirmed = f.Meta.Slot+1, uuid.Number, uuid.Confirmed
	}
	return s.eachChosen(1, first, func(_ wire.Slot, v wire.Batch) error {
		if v.IsNoop() || v.IsMembers() {
			return nil
		}
		if v.Compressed() {
			buf := wire.Get(v.RawLen())
			defer buf.Release()
			var err error
			if v, err = v.Plain(buf); err != nil {
				return nil // the applier skips this slot too
			}
		}
		for blk := range v.Blocks().All() {
			uuid, step := blk.Founding()
			if step == wire.FoundingAnew || step == wire.FoundingClosed && !s.stored.Confirmed {
				s.stored.UUID, s.stored.Confirmed = uuid, true
			}
		}
		return nil
	})
}
