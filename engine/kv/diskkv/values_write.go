package diskkv

import (
	"cmp"
	"encoding/binary"
	"io/fs"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/internal/machine"
)

// appender writes bodies to the newest value file. It reports errors to the instance, and then does nothing more. It never
// continues a file of an earlier process, which may end with an interrupted write, or share its data with a copy.
type appender struct {
	*values
	last    uint64       // the highest file number so far
	active  *valueFile   // the file to continue, or nil
	changed []*valueFile // the files whose extents the database does not have yet

	// These fields are set from the first body of a write until sync.
	file    vfs.File
	written extent
	splitAt int64  // see splitBytes
	buf     []byte // what follows written

	record []byte // buffer
}

const (
	fileBytesMax = 256 << 20

	// Each write ends at a multiple of this, so that a power loss during the next cannot tear a sector that it has used.
	sectorBytes = tables.BlockBytes

	// The disk gets one buffer at a time. A sync of the log would wait for all that is queued before it.
	appendBytes = 512 << 10
)

var appendBuffers = sync.Pool{New: func() any { return new([appendBytes]byte) }}

// fileBytes returns the size up to which a file is continued. It is a fraction of all files, so their number depends little
// on the state's size. Many stores get fewer files each, because only open files can save a store that was deleted.
func (a *appender) fileBytes() int64 {
	files := min(max(int64(machine.TableFiles())/8/a.files.memory.buffers.Stores.Load(), 20), 64)
	return min(max(a.listedBytes()/files, a.slack()/4), fileBytesMax)
}

// begin opens the file unless it is open, and reports whether there has been no error.
func (a *appender) begin() bool {
	if a.file != nil || a.files.report(nil) != nil {
		return a.files.report(nil) == nil
	}
	open := a.files.FS.Create
	if a.active == nil || a.active.size >= a.fileBytes() {
		a.last++
		a.active = a.newFile(a.last)
	} else {
		open = a.reopen
	}
	file, err := a.files.memory.newWriter(func() (vfs.File, error) { return openUnheld(open, a.active.name) })
	if err != nil {
		_ = a.files.report(err)
		return false
	}
	a.file = file
	a.splitAt = a.splitBytes()
	a.written = a.active.extent
	a.buf = appendBuffers.Get().(*[appendBytes]byte)[:0]
	return true
}

// reopen opens the active file, and fails if that has been deleted or cut.
func (a *appender) reopen(name string) (vfs.File, error) {
	if err := a.checkSize(a.active); err != nil {
		return nil, err
	}
	file, err := a.files.FS.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	if a.checkSize(a.active) != nil { // it was deleted just now, and OpenReadWrite has created another
		file.Close()
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return file, nil
}

// add stores the body of l, and returns l with its location. The result is valid until the next call.
func (a *appender) add(l tables.Large) []byte {
	body := l.Tail()
	return a.append(l, func(part []byte) { body = body[copy(part, body):] })
}

// move is add for a body that is at the given place.
func (a *appender) move(l tables.Large, from *valueFile, offset int64) []byte {
	var read extent
	return a.append(l, func(part []byte) {
		err := from.readAt(part, offset+read.size)
		read.add(part)
		if err == nil && read.size == int64(l.BodyLen()) && read.sum != l.BodySum() {
			err = from.damagedAt(offset)
		}
		_ = a.files.reportRead(err)
	})
}

// append calls fill for each part of the body.
func (a *appender) append(l tables.Large, fill func(part []byte)) []byte {
	if a.file != nil && a.written.size >= a.splitAt && a.sync() == nil {
		a.active = nil
	}
	if !a.begin() {
		return nil
	}
	a.record = append(a.record[:0], l.Head()...)
	a.record = binary.AppendUvarint(a.record, a.active.number)
	a.record = binary.AppendUvarint(a.record, uint64(a.written.size)+uint64(len(a.buf)))
	for left := l.BodyLen(); left > 0; {
		start := len(a.buf)
		a.buf = a.buf[:min(start+left, appendBytes)]
		fill(a.buf[start:])
		left -= len(a.buf) - start
		if len(a.buf) == appendBytes {
			a.flush()
		}
	}
	return a.record
}

func (a *appender) flush() {
	offset := a.written.size
	a.written.add(a.buf)
	_, err := a.file.WriteAt(a.buf, offset)
	if err == nil {
		_, err = a.file.SyncTo(a.written.size)
	}
	_ = a.files.report(err)
	a.buf = a.buf[:0]
}

// sync ends a write. Unless it returns an error, the bodies are durable and readable.
func (a *appender) sync() error {
	if a.file == nil {
		return a.files.report(nil)
	}
	a.buf = append(a.buf, make([]byte, -len(a.buf)&(sectorBytes-1))...)
	a.flush()
	err := a.file.SyncData()
	if err == nil && a.active.size == 0 {
		err = cmp.Or(syncDir(a.files.FS, a.dir), a.list(a.active))
	}
	err = a.files.report(cmp.Or(err, a.file.Close()))
	appendBuffers.Put((*[appendBytes]byte)(a.buf[:appendBytes]))
	a.file = nil
	a.buf = nil
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.active.extent = a.written
	if !slices.Contains(a.changed, a.active) {
		a.changed = append(a.changed, a.active)
	}
	return nil
}

// listChanges adds the extents of the files that have grown to b.
func (a *appender) listChanges(b *pebble.Batch) {
	for _, f := range a.changed {
		_ = b.Set(listKey(f.number), f.extent.append(nil), nil)
	}
	a.changed = nil
}
