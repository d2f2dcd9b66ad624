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
// file number and an offset. The first stands for the label and the manifest. The value files follow; see checkValues.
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
	if len(from) == valuePositionBytes {
		return d.checkValues(le.Uint64(from), decodeExtent(from[8:]), decodeExtent(from[8+extentBytes:]))
	}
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
		return d.checkValues(math.MaxUint64, extent{}, extent{})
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

const valuePositionBytes = 8 + 2*extentBytes

func valuePosition(number uint64, read, want extent) []byte {
	return want.append(read.append(le.AppendUint64(nil, number)))
}

// checkValues reads the next part of the newest value file up to the given number. A position holds what has been read
// of that file, and its extent when the first part was read.
func (d *database) checkValues(number uint64, read, want extent) (next []byte, err error) {
	listed := slices.DeleteFunc(d.values.copyListed(), func(f valueFile) bool { return f.number > number })
	if len(listed) == 0 {
		return nil, nil
	}
	f := listed[len(listed)-1]
	if f.number != number || read.size >= want.size {
		read = extent{}
		want = f.extent
	}
	f.reader = unheld{nothing(), d.fs, f.name} // the next start will open it by its name
	part := make([]byte, min(checkBytes, want.size-read.size))
	if err := f.readAt(part, read.size); err != nil {
		return nil, err
	}
	read.add(part)
	switch {
	case read.size < want.size:
		return valuePosition(f.number, read, want), nil
	case read != want:
		return nil, fmt.Errorf("%s is damaged", f.name)
	}
	return valuePosition(f.number-1, extent{}, extent{}), nil
}

func tableName(t pebble.SSTableInfo) string { return t.FileNum.String() + ".sst" }

// checkNames verifies that every file that the next start needs exists.
func (d *database) checkNames(live []pebble.SSTableInfo) error {
	if d.label.dir == "" { // the store is read-only, and empty or of format 1
		return nil
	}
	valueFiles := d.values.copyListed() // first, because a write may add one
	names, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	slices.Sort(names)
	prefixes := []string{filepath.Base(d.files.manifest.name), "marker.manifest.", "marker.format-version."}
	for _, t := range live {
		prefixes = append(prefixes, tableName(t))
	}
	for _, f := range valueFiles {
		prefixes = append(prefixes, filepath.Base(f.name))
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
