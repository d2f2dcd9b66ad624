package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// StoreWatch notices that the files of an open store were deleted, without knowing which files the store needs.
type StoreWatch struct {
	Settings *Settings
	Group    wire.GroupID
	Checked  bool // the store is an api.Checker, and so notices the loss of a single file by itself

	Bytes  aligned.Int64 // the result of the last Measure
	Tables aligned.Int64 // the part of Bytes that is in the tables of an LSM tree

	names, gone []string // the files at the last call, and those that had disappeared by then
	goneAt      time.Time
}

// Missing returns an error if the store's directory has become empty, or if the process keeps using a file that has
// disappeared from it. Calls must not overlap.
func (w *StoreWatch) Missing() error {
	dir := w.Settings.StoreDir(w.Group)
	names, err := w.Settings.storeFiles(w.Group)
	if err != nil {
		return nil // nothing is known; the store reports its own errors
	}
	if len(names) == 0 && len(w.names) > 0 {
		_ = w.Settings.DirFS().MkdirAll(dir) // the store may need it for the commit that precedes a snapshot
		return fmt.Errorf("the files in %s were deleted", dir)
	}
	if len(w.gone) > 0 && time.Since(w.goneAt) < time.Second { // a store may remove a file, and then close it
		return nil
	}
	if name := stillOpen(dir, w.gone); name != "" {
		return fmt.Errorf("%s was deleted", filepath.Join(dir, name))
	}
	if !w.Checked {
		w.gone = slices.DeleteFunc(w.names, func(name string) bool { return slices.Contains(names, name) })
		w.goneAt = time.Now()
	}
	w.names = names
	return nil
}

// stillOpen returns one of the given deleted files in dir that the process has open, or "". It works only on Linux.
func stillOpen(dir string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	dir, _ = filepath.Abs(dir)
	dir, _ = filepath.EvalSymlinks(dir)
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		target, _ := os.Readlink(link)
		for _, name := range names {
			if target == filepath.Join(dir, name)+" (deleted)" {
				return name
			}
		}
	}
	return ""
}

// Measure sets Bytes to the size of the store's files, including those that were moved aside.
func (w *StoreWatch) Measure() {
	var n, tables int64
	// The separator makes WalkDir follow a symbolic link. A file may disappear at any time, so errors are ignored.
	root := w.Settings.StoreDir(w.Group) + string(filepath.Separator)
	_ = filepath.WalkDir(root, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			if info, err := e.Info(); err == nil {
				n += info.Size()
				if filepath.Ext(e.Name()) == ".sst" {
					tables += info.Size()
				}
			}
		}
		return nil
	})
	w.Bytes.Store(n)
	w.Tables.Store(tables)
}
