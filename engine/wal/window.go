package wal

import (
	"cmp"
	"slices"

	"github.com/paxbench/paxbench/engine/wal/vfs"
)

// window holds a part of a segment in memory, so that reading the log takes no more memory than writing it did.
type window struct {
	file vfs.File // nil if p is the entire segment
	base int64    // offset of p in the segment
	p    []byte

	// err is the first error of a read. The bytes that could not be read appear as zeros, so the caller must check err
	// before it draws a conclusion.
	err error

	older bool // another segment follows, so Replay rewrites none of this one's commit groups

	// If keepsTable is set, table covers the sectors below base.
	keepsTable bool
	table      sectorTable

	ahead    []byte // a second part, for looking beyond the end of the log
	aheadOff int64
	oldTable sectorTable // the table at the end of the file, once it has been read
}

// A window beyond growthMax gets space for the whole segment at once. Growing in steps would leave several times as
// much garbage.
const growthMax = 8 << 20

// readBytes returns how much of the segment is read at once.
func (w *walker) readBytes() int64 { return min(alignUp(w.header.Size/16, pageSize), 1<<20) }

// read fills p from the given offset.
func (w *walker) read(p []byte, off int64) {
	if w.file == nil {
		copy(p, w.p[off:])
	} else if err := readAt(w.file, w.name, p, off); err != nil {
		clear(p)
		w.err = cmp.Or(w.err, err)
	}
}

// load extends the window to the offset end, or to the end of the segment. That invalidates earlier results of at.
//
// The commit groups that may not be durable stay in the window. Replay rewrites them, and a second read might no longer
// find them in the page cache. Under a relaxed fsync policy, they can be the whole segment.
func (w *walker) load(end int64) {
	loaded := w.base + int64(len(w.p))
	if w.file == nil || min(end, w.header.Size) <= loaded {
		return
	}
	if w.older {
		w.unproven = w.unproven[max(len(w.unproven)-1, 0):]
	}
	if len(w.unproven) > 0 && w.unproven[0].off > w.base {
		drop := w.unproven[0].off - w.base
		if w.keepsTable {
			w.table = w.table.add(w.p[:drop])
		}
		w.p = w.p[:copy(w.p, w.p[drop:])]
		w.base += drop
	}
	have := len(w.p)
	more := int(min(alignUp(end, pageSize)+w.readBytes(), w.header.Size) - loaded)
	if have > growthMax && have+more > cap(w.p) {
		w.p = append(make([]byte, 0, w.header.Size), w.p...)
	}
	w.p = slices.Grow(w.p, more)[:have+more]
	w.read(w.p[have:], loaded)
}

// at returns the bytes from off to the end of the window, or nil if off is past the end.
func (w *walker) at(off int64) []byte {
	if off-w.base >= int64(len(w.p)) {
		return nil
	}
	return w.p[off-w.base:]
}

// sector returns the sector at off, without moving the window. The result is valid until the next call.
func (w *walker) sector(off int64) []byte {
	if p := w.at(off); len(p) >= sectorSize {
		return p[:sectorSize]
	}
	if off < w.aheadOff || off >= w.aheadOff+int64(len(w.ahead)) {
		n := int(min(w.readBytes(), w.header.Size-off))
		w.ahead = slices.Grow(w.ahead[:0], n)[:n]
		w.aheadOff = off
		w.read(w.ahead, off)
	}
	return w.ahead[off-w.aheadOff:][:sectorSize]
}

// usedTable returns the table of the sectors below w.off. It needs keepsTable.
func (w *walker) usedTable() sectorTable { return w.table.add(w.p[:w.off-w.base]) }
