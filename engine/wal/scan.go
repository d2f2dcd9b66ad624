package wal

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/fileutil"
	"github.com/paxbench/paxbench/wire"
)

// walker reads one segment, one commit group at a time, without modifying the file. It never allocates more than the
// file's size, because length fields may be damaged.
type walker struct {
	window
	name   string
	header segmentHeader
	seed   uint32

	off    int64       // offset of the next commit group
	next   wire.LSN    // LSN of the next record
	chain  uint32      // CRC of the previous commit group's header, or initially of the segment header
	oldest uint64      // ID of the oldest segment still needed, according to the headers read so far
	mark   groupHeader // the header that should be at w.off if the log ends there
	groups int

	restores bool // walk may change p; see restoreHeader

	// unproven lists the commit groups that may not be durable, oldest first. A commit group leaves the list when a
	// later header in this segment states that its records were durable.
	unproven []groupPos
}

// groupPos holds the offset and first LSN of a commit group.
type groupPos struct {
	off   int64
	first wire.LSN
}

// visitor holds the callbacks for a walk. Either may be nil. frame aliases the walker's buffer.
type visitor struct {
	group  func(off int64, h *groupHeader) error
	record func(off int64, lsn wire.LSN, frame []byte) error
}

// ending describes why a walk stopped.
type ending struct {
	sealed  bool
	reason  string // describes the invalid data at w.off; "" for a valid end marker or seal
	claims  int64  // the estimated size of the invalid data in bytes
	writing bool   // the data starts with the marker that holds the place of a header; see Log.writeGroup
}

// openWalker opens the named file and checks that it has the given segment ID and belongs to the given node. It reads
// into buf if buf is large enough. buf may be nil. The caller must close the walker's file.
func openWalker(fsys FS, name string, id uint64, owner Identity, buf []byte) (*walker, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, fmt.Errorf("wal: open segment: %w", err)
	}
	h, err := readSegmentHeader(f, name, id, owner)
	if err != nil {
		f.Close()
		return nil, err
	}
	w := newWalker(name, buf[:0], h)
	w.file = f
	return w, nil
}

// readSegmentHeader reads and checks the header of the segment f.
func readSegmentHeader(f vfs.File, name string, id uint64, owner Identity) (h segmentHeader, err error) {
	size, err := f.Size()
	if err != nil {
		return h, fmt.Errorf("wal: size of %s: %w", name, err)
	}
	head := make([]byte, min(size, segmentHeaderSize))
	if err := readAt(f, name, head, 0); err != nil {
		return h, err
	}
	if h, err = decodeSegmentHeader(name, head); err != nil {
		return h, err
	}
	return h, checkSegmentHeader(name, &h, id, owner, size)
}

func newWalker(name string, p []byte, h segmentHeader) *walker {
	return &walker{window: window{p: p}, name: name, header: h, seed: h.seed(), off: segmentHeaderSize, next: h.First,
		chain: h.CRC, oldest: h.Oldest}
}

// readAt fills p from the given offset.
func readAt(f vfs.File, name string, p []byte, off int64) error {
	got, err := f.ReadAt(p, off)
	if got == len(p) {
		return nil
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return readError(name, off+int64(got), err)
}

// readError returns the error for a failed read at the given offset. It is a *CorruptError only if the file is at fault.
func readError(name string, off int64, err error) error {
	if fileutil.Inaccessible(err) {
		return fmt.Errorf("wal: read %s: %w", name, err)
	}
	return &CorruptError{File: name, Offset: off, Reason: fmt.Sprintf("cannot be read: %v", err), Err: err}
}

// checkSegmentHeader returns a *CorruptError if h does not match the expected segment ID, node identity and file size.
func checkSegmentHeader(name string, h *segmentHeader, id uint64, owner Identity, size int64) error {
	bad := func(off int64, format string, args ...any) error {
		return &CorruptError{File: name, Offset: off, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case h.Cluster != owner.Cluster:
		return bad(16, "the segment belongs to cluster %016x, the directory to cluster %016x", uint64(h.Cluster),
			uint64(owner.Cluster))
	case h.Node != owner.Node:
		return bad(24, "the segment belongs to node %d, the directory to node %d", h.Node, owner.Node)
	case h.ID != id:
		return bad(32, "the file holds segment %d, its name says %d: files were swapped", h.ID, id)
	case size < h.Size:
		return bad(size, "the file is truncated: it has %d bytes instead of %d", size, h.Size)
	case size > h.Size:
		return bad(h.Size, "the file has %d bytes, its header says %d", size, h.Size)
	}
	return nil
}

// walk reads commit groups from w.off until it reaches a seal, an end marker or invalid data. It returns a
// *CorruptError, a *VersionError, or an error from v.
func (w *walker) walk(v visitor) (ending, error) {
	end, err := w.walkGroups(v)
	return end, cmp.Or(w.err, err)
}

func (w *walker) walkGroups(v visitor) (ending, error) {
	for {
		w.load(w.off + pageSize)
		var h groupHeader
		intact := h.decode(w.at(w.off), w.header.ID, w.seed)
		if !intact {
			return w.invalidEnding(), nil
		}
		if w.restores && h.Flags&flagWriting != 0 && h == w.writingMark() && w.restoreHeader() {
			continue
		}
		if h.Flags&flagEnd != 0 {
			return w.checkEndMark(&h)
		}
		if err := w.follows(&h); err != nil {
			return ending{}, err
		}
		if h.Flags&flagSeal != 0 {
			return ending{sealed: true}, nil
		}
		w.load(w.off + groupHeaderSize + int64(h.Length))
		body := w.at(w.off + groupHeaderSize)[:h.Length]
		if crc32.Update(w.seed, wire.Castagnoli, body) != h.Body {
			return ending{
				reason: fmt.Sprintf("the records of the group at LSN %d are damaged (CRC)", h.First),
				claims: groupHeaderSize + int64(h.Length),
			}, nil
		}
		if err := w.group(&h, body, v); err != nil {
			return ending{}, err
		}
	}
}

// follows checks that the intact header h is a valid successor of the previous commit group. A mismatch means
// corruption. A crash cannot cause a mismatch, because Replay erases any incomplete write before new records are
// appended.
func (w *walker) follows(h *groupHeader) error {
	space := w.header.Size - sealSize - w.off - groupHeaderSize
	sealed := h.Flags&flagSeal != 0
	switch {
	case h.First != w.next || h.Prev != w.chain:
		return w.corrupt("the commit group at LSN %d does not follow the previous one, which ends before LSN %d",
			h.First, w.next)
	case h.Durable >= h.First || h.Oldest < w.oldest || h.Oldest > w.header.ID:
		return w.corrupt("the commit group at LSN %d is invalid: durable through %d, oldest segment %d", h.First,
			h.Durable, h.Oldest)
	case sealed && (h.Count != 0 || h.Length != 0), !sealed && (h.Count == 0 || int64(h.Length) > space):
		return w.corrupt("the commit group at LSN %d is invalid: %d records in %d bytes", h.First, h.Count, h.Length)
	}
	return nil
}

func (w *walker) corrupt(format string, args ...any) *CorruptError {
	return &CorruptError{File: w.name, Offset: w.off, Reason: fmt.Sprintf(format, args...)}
}

// decode decodes the record f, which is at offset off of the segment.
func (w *walker) decode(off int64, f *wire.Buffer, r *wire.Record) error {
	if err := wire.DecodeRecord(f, r); err != nil {
		return cmp.Or[error](unknownRecord(w.name, f.Bytes(), err),
			&CorruptError{File: w.name, Offset: off, Reason: fmt.Sprintf("cannot decode the record: %v", err), Err: err})
	}
	return nil
}

// group passes an intact commit group and its records to v, and advances the walker past it.
func (w *walker) group(h *groupHeader, body []byte, v visitor) error {
	if v.group != nil {
		if err := v.group(w.off, h); err != nil {
			return err
		}
	}
	pos, lsn := int64(0), h.First
	for range h.Count {
		f, err := wire.CheckFrame(body[pos:])
		if err == nil && f.Cluster != w.header.Cluster {
			err = fmt.Errorf("it belongs to cluster %016x", uint64(f.Cluster))
		}
		if newer := unknownRecord(w.name, body[pos:], err); newer != nil {
			return newer
		}
		if err != nil {
			c := w.corrupt("record %d is invalid, although its commit group is intact: %v", lsn, err)
			c.Offset += groupHeaderSize + pos
			c.Err = err
			return c
		}
		if v.record != nil {
			if err := v.record(w.off+groupHeaderSize+pos, lsn, body[pos:pos+int64(f.Size())]); err != nil {
				return err
			}
		}
		pos, lsn = pos+int64(f.Size()), lsn+1
	}
	if pos != int64(len(body)) {
		return w.corrupt("the %d records of the commit group at LSN %d fill only %d of its %d bytes", h.Count, h.First,
			pos, len(body))
	}
	for len(w.unproven) > 0 && w.unproven[0].first <= h.Durable {
		w.unproven = w.unproven[1:]
	}
	w.unproven = append(w.unproven, groupPos{w.off, h.First})
	w.oldest = h.Oldest
	w.next, w.chain = lsn, h.CRC
	w.mark = h.endMark()
	w.mark.encode(make([]byte, groupHeaderSize), w.seed) // sets w.mark.CRC
	w.off = alignUp(w.off+groupHeaderSize+int64(h.Length), sectorSize)
	w.groups++
	return nil
}

// unknownRecord returns a *VersionError if err shows that the frame has an unknown version or kind, and nil otherwise.
// The frame comes from a commit group with a valid CRC, so it is not damaged and a newer build must have written it.
func unknownRecord(name string, frame []byte, err error) error {
	switch {
	case errors.Is(err, wire.ErrVersion):
		return &VersionError{File: name, Got: uint32(frame[4]), Want: wire.RecordVersionUnused,
			Reason: fmt.Sprintf("log records of version %d, this build reads up to version %d", frame[4],
				wire.RecordVersionUnused)}
	case errors.Is(err, wire.ErrKind):
		return &VersionError{File: name, Got: Version, Want: Version,
			Reason: fmt.Sprintf("a log record of kind %d, which this build does not know", frame[5])}
	}
	return nil
}

// page returns the bytes from w.off to the end of that page. If the log ends at w.off, they hold the end marker and its
// padding.
func (w *walker) page() []byte {
	return w.at(w.off)[:min(alignUp(w.off+sectorSize, pageSize), w.header.Size)-w.off]
}

// invalidEnding describes the data at w.off when it is neither a valid commit group header nor an end marker.
func (w *walker) invalidEnding() ending {
	page := w.page()
	e := ending{claims: int64(len(page))}
	if allZero(page[:sectorSize]) {
		e.reason = fmt.Sprintf("zeros where the group at LSN %d or the end mark should be", w.next)
	} else {
		e.reason = fmt.Sprintf("the header of the group at LSN %d is damaged", w.next)
	}
	return e
}

// checkEndMark checks that the end marker h at w.off is the expected one, and that only zeros follow it in its page.
func (w *walker) checkEndMark(h *groupHeader) (ending, error) {
	page := w.page()
	switch {
	case h.Durable >= w.next:
		return ending{}, w.corrupt("an end marker shows that the log was durable through LSN %d, but it ends before LSN %d",
			h.Durable, w.next)
	case *h == w.writingMark():
		return ending{reason: fmt.Sprintf("the header of the group at LSN %d was not written", w.next), writing: true}, nil
	case *h != w.mark:
		return ending{
			reason: fmt.Sprintf("found the end marker for LSN %d, expected the marker or group for LSN %d", h.First,
				w.next),
			claims: int64(len(page)),
		}, nil
	case !allZero(page[groupHeaderSize:]):
		return ending{
			reason: fmt.Sprintf("the group at LSN %d is incomplete: it still starts with the old end marker", w.next),
			claims: int64(len(page)),
		}, nil
	}
	return ending{}, nil
}

func allZero(p []byte) bool {
	for _, b := range p {
		if b != 0 {
			return false
		}
	}
	return true
}

// laterHeader is an intact commit group header or end marker that lies beyond the point where a walk stopped.
type laterHeader struct {
	off int64
	groupHeader
}

// later returns every intact commit group header and end marker of this segment after off. It checks every sector
// boundary, because headers are sector-aligned and the length of a damaged commit group cannot be trusted.
func (w *walker) later(off int64) []laterHeader {
	var all []laterHeader
	for off += sectorSize; off < w.header.Size; off += sectorSize {
		var h groupHeader
		if h.decode(w.sector(off), w.header.ID, w.seed) {
			all = append(all, laterHeader{off, h})
		}
	}
	return all
}
