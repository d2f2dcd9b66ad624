package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// discardDiverged moves all data aside if the node has stopped with ErrDiverged, because its state may be as wrong as its
// log. It removes DivergedFile last, so that the node cannot start on a part of that data.
func (l *Loader) discardDiverged() error {
	if diverged, err := l.HasMarker(DivergedFile); !diverged {
		return err
	}
	l.Log.Warn("rejoin: moving the diverged data aside; the *" + asideSuffix + " files may hold writes that the other " +
		"nodes lack")
	if err := l.moveStateAside(); err != nil {
		return fmt.Errorf("engine: move the diverged data aside: %w", err)
	}
	if err := wal.Rejoin(l.walConfig(), "its log had diverged"); err != nil {
		return err
	}
	if err := l.DirFS().Remove(filepath.Join(l.Dir, DivergedFile)); err != nil {
		return err
	}
	return l.DirFS().SyncDir(l.Dir)
}

// moveStateAside renames the files of all stores, snapshots and checkpoints.
func (l *Loader) moveStateAside() error {
	if lock, err := wal.Hold(l.DirFS(), l.WALDir()); err == nil {
		defer lock.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for g := wire.GroupID(1); int(g) <= l.Groups; g++ {
		files, err := l.storeFiles(g)
		if len(files) > 0 {
			err = l.moveAside(g)
		}
		if err != nil {
			return err
		}
	}
	names, err := l.snapFS().List(l.SnapDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	suffix := fileutil.NextAsideSuffix(names)
	for _, name := range slices.DeleteFunc(names, holdsNoState) {
		path := filepath.Join(l.SnapDir(), name)
		if err := l.snapFS().Rename(path, path+suffix); err != nil {
			return err
		}
	}
	return l.snapFS().SyncDir(l.SnapDir())
}
