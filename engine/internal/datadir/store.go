package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// A "store" is a state machine that stores its own state. It is trusted only if its mark names a checkpoint in this
// directory. Any other store is overwritten if a snapshot covers its slot, which is how an interrupted restore
// continues, and is refused otherwise.

// StoreDir returns the directory of group g's store.
func (c *Settings) StoreDir(g wire.GroupID) string {
	return filepath.Join(c.Dir, "state", fmt.Sprint(uint32(g)))
}

// fileSets returns the file systems through which the snapshots and the checkpoints are read. Both hold memberships.
func (c *Settings) fileSets() []snapshot.FS {
	return []snapshot.FS{c.SnapshotFS, snapshotter.Checkpoints(c.SnapshotFS)}
}

// lastCommit returns the slot of group g's newest checkpoint, or 0 if there is none or the directory is unreadable.
func (c *Settings) lastCommit(g wire.GroupID) wire.Slot {
	s, _ := snapshotter.NewestName(snapshotter.Checkpoints(c.SnapshotFS), c.SnapDir(), g)
	return s
}

// hasHeldStore reports whether any group has the files of a store, or a checkpoint.
func (c *Settings) hasHeldStore() (bool, error) {
	for g := wire.GroupID(1); int(g) <= c.Groups; g++ {
		names, err := c.storeFiles(g)
		if len(names) > 0 || c.lastCommit(g) > 0 {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// unusableStore returns the error for a store that cannot be used. It is a *MissingError only if the store is at fault.
func (c *Settings) unusableStore(g wire.GroupID, why error) error {
	if fileutil.ShortageOf(why) != fileutil.NoShortage {
		return why
	}
	harmless := []error{api.ErrStoreLocked, snapshot.ErrVersion, fs.ErrPermission}
	if fileutil.Inaccessible(why) || slices.ContainsFunc(harmless, func(e error) bool { return errors.Is(why, e) }) {
		return fmt.Errorf("engine: group %d: cannot open the store in %s: %w", g, c.StoreDir(g), why)
	}
	return &api.MissingError{Group: g, Store: c.StoreDir(g), Err: why}
}

// ErrOutdatedLog means that a store is newer than the rest of its directory. It is then the only evidence that the node
// has lost votes, so it must not simply be rebuilt.
var ErrOutdatedLog = remedy.NewSentinel(remedy.UnusableLog, "may be an outdated copy")

func isDamage(err error) bool { return errors.As(err, new(*api.MissingError)) }

// checkpointOf returns the checkpoint that belongs to a store's mark. It returns nil if the store is empty or will be
// overwritten by a snapshot.
func (c *Settings) checkpointOf(g wire.GroupID, mark string) (*snapshot.File, error) {
	if mark == "" {
		return nil, nil
	}
	m := snapshotter.ParseMark(mark)
	f, own, why := snapshotter.ReadCheckpoint(c.SnapshotFS, c.SnapDir(), c.Node, g, m.Slot)
	switch last := c.lastCommit(g); {
	case why == nil && own == m:
		return f, nil
	case fileutil.Inaccessible(why), errors.Is(why, snapshot.ErrVersion):
		return nil, why
	case m.Cluster != c.Cluster || m.Node != c.Node || m.Group != g:
		why = fmt.Errorf("it belongs to another node: its mark is %q", mark)
	case why == nil:
		why = errors.New("it belongs to an earlier cluster with the same ID")
	case !errors.Is(why, fs.ErrNotExist): // the checkpoint is damaged, as why says
	case m.Slot < last:
		why = fmt.Errorf("it is an outdated copy: it holds slot %d, but had reached slot %d", m.Slot, last)
	default:
		why = fmt.Errorf("it holds slot %d, but the rest of the directory knows only slot %d, and %w", m.Slot, last,
			ErrOutdatedLog)
	}
	snap, err := snapshot.Latest(c.SnapshotFS, c.SnapDir(), c.Cluster, g)
	if err == nil && snap.Meta.Slot >= m.Slot {
		return nil, nil
	}
	if err := inaccessible(g, skipped(snap, err)); err != nil {
		return nil, err
	}
	return nil, c.unusableStore(g, why)
}

// loadStore opens group g's store, and loads the checkpoint of its last commit into r. It reports whether there is a
// snapshot that must be restored on top of that.
func (l *Loader) loadStore(g wire.GroupID, sm api.DiskStateMachine, applier Applier, r *loadedGroup) (bool, error) {
	dir := l.StoreDir(g)
	if err := l.DirFS().MkdirAll(dir); err != nil {
		return false, fmt.Errorf("engine: make directory: %w", err)
	}
	l.storeRepaired = l.storeRepaired || l.storeDeleted(g)
	mark, err := sm.Open(dir)
	if err != nil {
		return false, l.unusableStore(g, err)
	}
	r.onDisk = true
	if err := applier.UseStore(l.Node, func() error { return l.DirFS().SyncDir(dir) }); err != nil {
		return false, err
	}
	f, err := l.checkpointOf(g, mark)
	switch {
	case err != nil:
		return false, err
	case f != nil:
		r.slot, r.checksum = f.Meta.Slot, f.Meta.Checksum
		if r.configs, err = applier.LoadCheckpoint(f, mark); err != nil {
			return false, err
		}
	case mark != "" || l.lastCommit(g) > 0:
		r.distrusted = mark != ""
		l.Log.Warn("the store is empty, incomplete or outdated; rebuilding it", "group", uint32(g), "dir", dir, "mark", mark)
	}
	newest, err := snapshotter.NewestName(l.SnapshotFS, l.SnapDir(), g)
	return newest > r.slot, err
}

// missing returns the error for group g, whose log begins after the state that was loaded.
func (l *Loader) missing(g wire.GroupID, r *loadedGroup) error {
	if err := inaccessible(g, r.refused); err != nil {
		return err
	}
	e := &api.MissingError{Group: g, Trimmed: r.trimmed, Snapshot: r.slot, Err: r.refused}
	switch {
	case r.onDisk && r.refused == nil:
		e.Store = l.StoreDir(g)
		e.Err = fmt.Errorf("it is empty or outdated: it holds slot %d, but the log begins after slot %d", r.slot, r.trimmed)
	case !r.onDisk && l.lastCommit(g) >= r.trimmed:
		e.Store, e.Err = l.StoreDir(g), errOnDisk
	}
	return e
}

// errOnDisk says that a directory's state is in a store, which the configured state machine cannot read.
var errOnDisk = remedy.NewSentinel(remedy.StateOnDisk,
	"the state machine is not a DiskStateMachine: use the one that wrote it (--store disk)")

// openStore opens group g's store outside a running node, and reads all of it. f is the checkpoint of its last commit, or
// nil if there is no usable one. Unless f is nil, the caller must close the store.
func (c *Settings) openStore(g wire.GroupID, sm api.DiskStateMachine) (f *snapshot.File, err error) {
	if names, err := c.storeFiles(g); len(names) == 0 {
		return nil, err
	}
	mark, err := sm.Open(c.StoreDir(g))
	if err != nil {
		return nil, c.unusableStore(g, err)
	}
	if f, err = c.checkpointOf(g, mark); f != nil {
		if err = readAll(sm); err == nil {
			return f, nil
		}
		err = c.unusableStore(g, err)
	}
	_ = sm.Close() // the store was only read
	return nil, err
}

// readAll returns an error if any part of an open store is damaged.
func readAll(sm api.DiskStateMachine) error {
	if c, ok := sm.(api.Checker); ok {
		at, err := c.Check(nil)
		for at != nil && err == nil {
			at, err = c.Check(at)
		}
		if err != nil {
			return err
		}
	}
	return writeState(io.Discard, sm) // intact files can hold a state that contradicts itself
}

// checkedSlot reads all of group g's store, and returns its slot. That is 0 if the store is empty or unusable.
func (c *Settings) checkedSlot(g wire.GroupID, sm api.DiskStateMachine) (wire.Slot, error) {
	f, err := c.openStore(g, sm)
	if f == nil {
		return 0, err
	}
	return f.Meta.Slot, sm.Close()
}

// CheckStores implements engine.CheckStores.
func CheckStores(c Settings, newStateMachine func(wire.GroupID) api.StateMachine) (intact []string, err error) {
	if lock, err := wal.Hold(c.DirFS(), c.WALDir()); err == nil {
		defer lock.Close()
	} else if errors.Is(err, wal.ErrInUse) {
		return nil, err
	}
	id, ok := wal.Whose(c.FS, c.WALDir())
	if !ok {
		return nil, fmt.Errorf("engine: the stores in %s cannot be checked without the identity of the log", c.Dir)
	}
	c.Cluster, c.Node = id.Cluster, id.Node
	var errs []error
	dir := scanDir(c)
	for _, g := range slices.Sorted(maps.Keys(dir.groups)) {
		sm, ok := newStateMachine(g).(api.DiskStateMachine)
		last := c.lastCommit(g)
		files, unlisted := c.storeFiles(g)                                                      // checkedSlot reports the error
		if !ok || last == 0 && len(files) == 0 && unlisted == nil || c.hasSnapshot(g, last+1) { // a newer snapshot replaces the store
			continue
		}
		switch slot, err := c.checkedSlot(g, sm); {
		case err != nil:
			errs = append(errs, err)
		case slot > 0:
			intact = append(intact, c.StoreDir(g))
		case last == 0: // it has not committed yet
		case len(files) == 0 || dir.groups[g].trimmed > 0 && !c.hasSnapshot(g, dir.groups[g].trimmed):
			errs = append(errs, c.unusableStore(g, fmt.Errorf("it is empty, but had reached slot %d", last)))
		}
	}
	return intact, errors.Join(errs...)
}

// rejoinStores moves the files of unusable stores aside, and returns the slots of the usable ones.
func (l *Loader) rejoinStores() (map[wire.GroupID]wire.Slot, error) {
	slots := map[wire.GroupID]wire.Slot{}
	if l.IsAuxiliary() {
		return slots, nil
	}
	if held, err := l.hasHeldStore(); !held {
		return slots, err
	}
	if lock, err := wal.Hold(l.DirFS(), l.WALDir()); err == nil {
		defer lock.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for g := wire.GroupID(1); int(g) <= l.Groups; g++ {
		sm, ok := l.NewStateMachine(g).(api.DiskStateMachine)
		if !ok {
			continue
		}
		var err error
		if slots[g], err = l.checkedSlot(g, sm); isDamage(err) {
			l.Log.Warn("rejoin: moving the store aside", "reason", err)
			err = l.moveAside(g)
		}
		if err != nil {
			return nil, err
		}
	}
	return slots, nil
}

const asideSuffix = fileutil.AsideSuffix

// storeFiles returns the names in the directory of group g's store, except for those that were moved aside.
func (c *Settings) storeFiles(g wire.GroupID) ([]string, error) {
	names, err := c.DirFS().List(c.StoreDir(g))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(names, holdsNoState), err
}

// holdsNoState reports whether a file was set aside, or belongs to the file system.
func holdsNoState(name string) bool {
	return strings.HasSuffix(name, asideSuffix) || name == "lost+found"
}

// moveAside renames the files of group g's store. They stay in its directory, which may be a mount point.
func (l *Loader) moveAside(g wire.GroupID) error {
	names, err := l.DirFS().List(l.StoreDir(g))
	suffix := fileutil.NextAsideSuffix(names)
	for _, name := range slices.DeleteFunc(names, holdsNoState) {
		if path := filepath.Join(l.StoreDir(g), name); err == nil {
			err = l.DirFS().Rename(path, path+suffix)
		}
	}
	if err != nil {
		return fmt.Errorf("engine: cannot move the store aside: %w", err)
	}
	return l.DirFS().SyncDir(l.StoreDir(g))
}
