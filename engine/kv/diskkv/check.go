package diskkv

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/wire"
)

// checkBytes is how much one call of Check reads.
const checkBytes = 1 << 20

// Check goes from the newest table to the oldest, so that a pass ends however much is written meanwhile. A position is a
// file number and an offset. The first stands for the label and the manifest.
func (d *database) Check(from []byte) (next []byte, err error) {
	err = d.do(func() error {
		if err := d.files.report(nil); err != nil || d.label.dir == "" && from != nil {
			return err
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.files.mu.Lock()
		defer d.files.mu.Unlock()
		next, err = d.check(from)
		return err
	})
	return next, err
}

func position(table pebble.FileNum, offset uint64) []byte {
	return le.AppendUint64(le.AppendUint64(nil, uint64(table)), offset)
}

func (d *database) check(from []byte) ([]byte, error) {
	levels, err := d.db.SSTables()
	if err != nil {
		return nil, err
	}
	live := slices.Concat(levels...)
	if len(from) != 16 {
		return position(math.MaxUint64, 0), d.checkNames(live)
	}
	table, offset := pebble.FileNum(le.Uint64(from)), le.Uint64(from[8:])
	if table == math.MaxUint64 {
		return position(table-1, 0), d.checkLabelAndManifest()
	}
	if live = slices.DeleteFunc(live, func(t pebble.SSTableInfo) bool { return t.FileNum > table }); len(live) == 0 {
		return nil, nil
	}
	t := slices.MaxFunc(live, func(a, b pebble.SSTableInfo) int { return cmp.Compare(a.FileNum, b.FileNum) })
	if t.FileNum != table || offset >= t.Size {
		offset = 0
	}
	name := filepath.Join(d.path, tableName(t))
	f, err := d.files.openTable(name, func(err error) error { return err }, func() (vfs.File, error) { return d.fs.Open(name) })
	if err != nil {
		return nil, err
	}
	defer f.Close()
	end := min(offset+checkBytes, t.Size)
	if _, err := f.ReadAt(make([]byte, end-offset), int64(offset)); err != nil || end < t.Size {
		return position(t.FileNum, end), err
	}
	return position(t.FileNum-1, 0), nil
}

func tableName(t pebble.SSTableInfo) string { return t.FileNum.String() + ".sst" }

// checkNames verifies that every file that the next start needs exists.
func (d *database) checkNames(live []pebble.SSTableInfo) error {
	if d.label.dir == "" { // the store is read-only, and empty or of format 1
		return nil
	}
	names, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	slices.Sort(names)
	prefixes := []string{filepath.Base(d.files.manifest.name), "marker.manifest.", "marker.format-version."}
	for _, t := range live {
		prefixes = append(prefixes, tableName(t))
	}
	for _, p := range prefixes {
		if i, _ := slices.BinarySearch(names, p); i == len(names) || !strings.HasPrefix(names[i], p) {
			return fmt.Errorf("%s is missing", filepath.Join(d.path, p))
		}
	}
	_, err = d.fs.Stat(filepath.Join(d.dir, fileName))
	return err
}

func (d *database) checkLabelAndManifest() error {
	l, err := readLabel(d.fs, d.dir)
	if err != nil {
		return err
	} else if l.dir != d.label.dir || l.commits > d.label.commits {
		return fmt.Errorf("%s has been replaced", filepath.Join(d.dir, fileName))
	}
	w := d.files.manifest
	p, err := readStart(d.fs, w.name, w.size)
	if err == nil && crc32.Checksum(p, wire.Castagnoli) != w.sum {
		err = fmt.Errorf("%s is damaged", w.name)
	}
	return err
}
