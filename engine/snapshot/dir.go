package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// Latest returns the newest valid snapshot of group g in dir. It skips files that are truncated, damaged, misnamed or
// from another cluster, and lists them in File.Refused. Every file that it considers is read in full.
//
// The error is ErrNone if the group has no snapshot file, an *AllRefusedError if all of its files are invalid, or a
// file system error. If a transient error, such as too many open files, prevents reading a file, Latest returns that
// error. Falling back to an older snapshot in that case would lose slots.
func Latest(fs FS, dir string, c wire.ClusterID, g wire.GroupID) (*File, error) {
	fs = orOS(fs)
	slots, err := listSlots(fs, dir, g)
	if err != nil {
		return nil, err
	}
	var refused []error
	for _, s := range slots {
		f, err := Verify(fs, filepath.Join(dir, Name(g, s)))
		if fileutil.ShortageOf(err) != fileutil.NoShortage {
			return nil, err
		}
		if err == nil && f.Meta.Cluster != c {
			err = at(f.Path, &Error{Err: errForeign, Detail: fmt.Sprintf("got cluster %d, want %d", f.Meta.Cluster, c)})
		}
		if err != nil {
			refused = append(refused, err)
			continue
		}
		f.Refused = refused
		return f, nil
	}
	if refused == nil {
		return nil, ErrNone
	}
	return nil, &AllRefusedError{refused}
}

// listSlots returns the slots of the snapshots of group g in dir, newest first.
func listSlots(fs FS, dir string, g wire.GroupID) ([]wire.Slot, error) {
	names, err := list(fs, dir, g)
	if err != nil {
		return nil, fmt.Errorf("snapshot: list %s: %w", dir, err)
	}
	var slots []wire.Slot
	for _, name := range names {
		if ng, s, ok := ParseName(name); ok && ng == g {
			slots = append(slots, s)
		}
	}
	slices.SortFunc(slots, func(a, b wire.Slot) int { return cmp.Compare(b, a) })
	return slots, nil
}

// RemoveOlder durably removes the snapshots of group g below slot keep. The caller must have verified, or just written,
// the snapshot at keep. RemoveOlder attempts every removal and joins the errors.
func RemoveOlder(fs FS, dir string, g wire.GroupID, keep wire.Slot) error {
	return remove(orOS(fs), dir, g, func(name string) bool {
		ng, s, ok := ParseName(name)
		return ok && ng == g && s < keep
	})
}

// KeepNewest removes all but the newest count snapshots of group g. Each snapshot holds the complete state, so this is
// safe no matter how far the log has been trimmed.
func KeepNewest(fs FS, dir string, g wire.GroupID, count int) error {
	slots, err := listSlots(orOS(fs), dir, g)
	if err != nil || len(slots) <= count {
		return err
	}
	return RemoveOlder(fs, dir, g, slots[count-1])
}

// Clean removes the files of group g that crashes left behind: temporary files, and partly received snapshots (part
// files) at or below slot have, the slot of the newest snapshot on disk. Newer part files are kept so that their
// transfers can resume.
//
// Call Clean after Latest and before any Write or Receiver for the group. It always syncs the directory, because the
// process may have crashed after renaming the newest snapshot but before syncing the directory. Without that sync, the
// node could start from a snapshot that disappears in a later power loss.
func Clean(fs FS, dir string, g wire.GroupID, have wire.Slot) error {
	return remove(orOS(fs), dir, g, func(name string) bool {
		if base, isTmp := strings.CutSuffix(name, tmpSuffix); isTmp {
			ng, _, ok := ParseName(base)
			return ok && ng == g
		}
		ng, s, _, ok := parsePartName(name)
		return ok && ng == g && s <= have
	})
}

// remove removes the files of group g in dir for which drop returns true. It syncs the directory even if it removed
// nothing.
func remove(fs FS, dir string, g wire.GroupID, drop func(name string) bool) error {
	names, err := list(fs, dir, g)
	if err != nil {
		return fmt.Errorf("snapshot: list %s: %w", dir, err)
	}
	var errs []error
	for _, name := range names {
		if !drop(name) {
			continue
		}
		if err := fs.Remove(filepath.Join(dir, name)); err != nil {
			errs = append(errs, fmt.Errorf("snapshot: remove: %w", err))
		}
	}
	if err := fs.SyncDir(dir); err != nil {
		errs = append(errs, fmt.Errorf("snapshot: sync directory %s: %w", dir, err))
	}
	return errors.Join(errs...)
}
