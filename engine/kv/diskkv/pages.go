package diskkv

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io/fs"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/paxbench/paxbench/wire"
)

// A table file is stored in pages. Each ends with a CRC32C of the store's ID, the file's name, the page's number and its
// data. Only the last page may be shorter.
//
// Pebble's own checksums are not enough. They omit the footer, they accept a block that belongs to another file or
// offset, and some of its iterators take a block that they cannot read for the end of the data.
const (
	pageBytes = 1024
	dataBytes = pageBytes - crc32.Size
)

var le = binary.LittleEndian

func pageSum(seed uint32, page int64, data []byte) uint32 {
	return crc32.Update(seed+uint32(page), wire.Castagnoli, data)
}

// pagedSize returns the size of a file that holds n bytes of data.
func pagedSize(n int64) int64 { return n + (n+dataBytes-1)/dataBytes*crc32.Size }

// pagedInfo reports the size of a file's data.
type pagedInfo struct{ fs.FileInfo }

func (i pagedInfo) Size() int64 {
	n := i.FileInfo.Size()
	return n - (n+pageBytes-1)/pageBytes*crc32.Size
}

// pagedFile is a table file. It is either written from start to end and then synced, or read with ReadAt.
type pagedFile struct {
	vfs.File
	name   string
	seed   uint32
	report func(error) error // sees every result before Pebble does

	size    int64  // bytes of data
	pending []byte // pages that have not been written; the last may be incomplete
}

const ioBytes = 64 * pageBytes

var readBuffers = sync.Pool{New: func() any { return new([ioBytes]byte) }}

func (f *pagedFile) ReadAt(p []byte, off int64) (n int, err error) {
	buf := readBuffers.Get().(*[ioBytes]byte)
	defer readBuffers.Put(buf)
	end := off + int64(len(p))
	if end > f.size {
		return 0, f.report(fmt.Errorf("%s is damaged: it is too short", f.name))
	}
	end = min(pagedSize(f.size), (end+dataBytes-1)/dataBytes*pageBytes)
	for page, skip := off/dataBytes, int(off%dataBytes); n < len(p); {
		pages := buf[:min(ioBytes, end-page*pageBytes)]
		if k, err := f.File.ReadAt(pages, page*pageBytes); k < len(pages) {
			return 0, f.report(fmt.Errorf("%s is unreadable at offset %d: %w", f.name, page*pageBytes, err))
		}
		for ; len(pages) > 0; page, skip = page+1, 0 {
			k := min(pageBytes, len(pages)) - crc32.Size
			if le.Uint32(pages[k:]) != pageSum(f.seed, page, pages[:k]) {
				return 0, f.report(fmt.Errorf("%s is damaged at offset %d", f.name, page*pageBytes))
			}
			n += copy(p[n:], pages[skip:k])
			pages = pages[k+crc32.Size:]
		}
	}
	return n, nil
}

func (f *pagedFile) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		k := min(len(p)-n, dataBytes-int(f.size%dataBytes))
		f.pending = append(f.pending, p[n:n+k]...)
		if n, f.size = n+k, f.size+int64(k); f.size%dataBytes == 0 {
			if f.endPage(); len(f.pending) >= ioBytes {
				err = f.flush()
			}
		}
	}
	return n, err
}

func (f *pagedFile) endPage() {
	data := f.pending[len(f.pending)/pageBytes*pageBytes:]
	f.pending = le.AppendUint32(f.pending, pageSum(f.seed, (f.size-1)/dataBytes, data))
}

// flush writes the pending pages, and yields. Pebble's flushes and compactions can occupy every CPU of a small node.
// Without the yield, a client's write waits 10 ms or more for a preemption at each goroutine that it passes through.
func (f *pagedFile) flush() error {
	_, err := f.File.Write(f.pending)
	f.pending = f.pending[:0]
	runtime.Gosched()
	return f.report(err)
}

// SyncData is what Pebble calls when a table is complete. SyncTo, which it calls before that, passes through.
func (f *pagedFile) SyncData() error {
	if len(f.pending)%pageBytes != 0 {
		f.endPage()
	}
	err := f.flush()
	if err == nil {
		err = f.report(f.File.SyncData())
	}
	if err != nil {
		_ = f.Close() // Pebble does not close a file whose last sync fails, and other writers wait for its place
	}
	return err
}

func (f *pagedFile) Sync() error { return f.SyncData() }

// Fd must not be InvalidFd, or Pebble calls SyncData instead of SyncTo. Nothing uses its value.
func (f *pagedFile) Fd() uintptr { return 0 }

func (f *pagedFile) Stat() (fs.FileInfo, error) {
	info, err := f.File.Stat()
	return pagedInfo{info}, err
}
