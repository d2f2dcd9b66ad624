package diskkv

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

// values holds an instance's value files. Such a file is a concatenation of the bodies of tables.Large values, and is
// only appended to. Pebble holds everything else, so one batch commits it all:
//
//	key                            value
//	the key of a Large             its head, with the body's checksum | uvarint file number | uvarint offset
//	0 u8 | 'v' | file number u64   size u64 | CRC32C of the file up to that size u32
//
// A file is synced before the batch that refers to it. Other files and further bytes are left from an interrupted write.
type values struct {
	files *files
	dir   string

	mu       sync.RWMutex
	readable map[uint64]*valueFile // the files that have users
	listed   []*valueFile          // the files that the database lists, by number; the writer may read it without mu
	retired  []*valueFile          // no longer listed, but the database's own reader may still have locations in them

	removals sync.WaitGroup
	removing sync.Mutex // lets one removal run at a time
}

type valueFile struct {
	number uint64
	name   string
	reader vfs.File // needs no Close; see heldTables

	// These fields are guarded by values.mu. Only the writer changes extent.
	extent
	users int // the views that may read the file, plus one while it is listed or retired
}

// extent describes the start of a file.
type extent struct {
	size int64
	sum  uint32
}

const (
	valueSuffix = ".val"
	extentBytes = 12
)

func (e extent) append(dst []byte) []byte {
	return le.AppendUint32(le.AppendUint64(dst, uint64(e.size)), e.sum)
}
func decodeExtent(p []byte) extent { return extent{int64(le.Uint64(p)), le.Uint32(p[8:])} }

func (e *extent) add(p []byte) {
	e.size += int64(len(p))
	e.sum = crc32.Update(e.sum, wire.Castagnoli, p)
}

func isValueFile(name string) bool { return strings.HasSuffix(name, valueSuffix) }

func listKey(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{0, 'v'}, number) }

func (v *values) newFile(number uint64) *valueFile {
	return &valueFile{number: number, name: filepath.Join(v.dir, fmt.Sprintf("%06d%s", number, valueSuffix))}
}

// open opens the files that the database lists.
func (v *values) open(db reader) (err error) {
	_, readErr := db.scan(listKey(0), []byte{1}, func(key, value []byte) bool {
		f := v.newFile(binary.BigEndian.Uint64(key[2:]))
		f.extent = decodeExtent(value)
		err = v.list(f)
		return err == nil
	})
	return v.files.report(cmp.Or(readErr, err))
}

// list opens f for reading, and adds it to the listed files.
func (v *values) list(f *valueFile) (err error) {
	f.reader, err = patiently(func() (vfs.File, error) { return v.files.held.open(v.files.FS, f.name) })
	if err != nil {
		return err
	}
	if err := v.checkSize(f); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	f.users = 1
	v.readable[f.number] = f
	v.listed = append(v.listed, f)
	return nil
}

func (v *values) checkSize(f *valueFile) error {
	info, err := v.files.FS.Stat(f.name)
	if err == nil && info.Size() < f.size {
		return fmt.Errorf("%s is damaged: it is too short", f.name)
	}
	return err
}

// removeUnlisted removes the files that an interrupted write or removal has left.
func (v *values) removeUnlisted() error {
	names, err := v.files.List(v.dir)
	listed := map[string]bool{}
	for _, f := range v.listed {
		listed[filepath.Base(f.name)] = true
	}
	for _, name := range names {
		if isValueFile(name) && !listed[name] {
			err = cmp.Or(err, v.files.FS.Remove(filepath.Join(v.dir, name)))
		}
	}
	return v.files.report(err)
}

// copyListed returns the current state of the listed files.
func (v *values) copyListed() []valueFile {
	v.mu.RLock()
	defer v.mu.RUnlock()
	list := make([]valueFile, len(v.listed))
	for i, f := range v.listed {
		list[i] = *f
	}
	return list
}

// listedBytes returns the size of the listed files.
func (v *values) listedBytes() (n int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, f := range v.listed {
		n += f.size
	}
	return n
}

// locate returns the place of the body of l, which the database has returned.
func (v *values) locate(l tables.Large) (f *valueFile, offset int64, err error) {
	if l.Valid() {
		in := wire.FieldDecoder{Rest: l.Tail()}
		v.mu.RLock()
		f = v.readable[in.Uvarint()]
		v.mu.RUnlock()
		offset = int64(in.Uvarint())
	}
	if f == nil {
		return nil, 0, v.files.reportRead(fmt.Errorf("%s is damaged: a record names no value file", v.dir))
	}
	return f, offset, nil
}

// read fills body with the body of l.
func (v *values) read(body []byte, l tables.Large, ahead *tables.ReadAhead) error {
	f, offset, err := v.locate(l)
	if err != nil {
		return err
	}
	err = ahead.Read(body, f.number, offset, f.readAt)
	if err == nil {
		err = f.verify(body, l, offset)
	}
	return v.files.reportRead(err)
}

// verify checks the body of l, which was read from the given offset.
func (f *valueFile) verify(body []byte, l tables.Large, offset int64) error {
	if crc32.Checksum(body, wire.Castagnoli) != l.BodySum() {
		return f.damagedAt(offset)
	}
	return nil
}

func (f *valueFile) readAt(p []byte, offset int64) error {
	if n, err := f.reader.ReadAt(p, offset); n < len(p) {
		return fmt.Errorf("%s is unreadable at offset %d: %w", f.name, offset, err)
	}
	return nil
}

func (f *valueFile) damagedAt(offset int64) error {
	return fmt.Errorf("%s is damaged at offset %d", f.name, offset)
}

// pin calls openView, and keeps the files that the view can refer to until they are passed to unpin.
func (v *values) pin(openView func()) []*valueFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	openView()
	for _, f := range v.listed {
		f.users++
	}
	return slices.Clone(v.listed)
}

// unpin takes one user from each file, and starts to remove those that have none left.
func (v *values) unpin(pinned []*valueFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range pinned {
		f.users--
		if f.users == 0 {
			delete(v.readable, f.number)
			v.removals.Go(func() { v.remove(f) })
		}
	}
}

func (v *values) remove(f *valueFile) {
	v.removing.Lock()
	defer v.removing.Unlock()
	if v.files.report(nil) == nil { // otherwise the next start removes it
		v.files.held.drop(f.name)
		if err := v.files.FS.Remove(f.name); !errors.Is(err, fs.ErrNotExist) {
			_ = v.files.report(err)
		}
	}
}

// retire takes files off the list, once the batch that does so is durable.
func (v *values) retire(empty []*valueFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.listed = slices.DeleteFunc(v.listed, func(f *valueFile) bool { return slices.Contains(empty, f) })
	v.retired = append(v.retired, empty...)
}

func (v *values) hasRetired() bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.retired) > 0
}

// releaseRetired is called when the database's own reader holds no location.
func (v *values) releaseRetired() {
	v.mu.Lock()
	retired := v.retired
	v.retired = nil
	v.mu.Unlock()
	v.unpin(retired)
}
