package wal

import (
	"fmt"
	"math"
	"path/filepath"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// Reread returns Paxos group g's latest vote for each slot in the range [first, last]. It omits slots that are trimmed
// or have no vote. The caller must release the returned frames, even after an error. The
// log remains usable after an error.
//
// Reread must be called on the same goroutine as Append, because a read that runs concurrently with a direct I/O write
// could leave a stale page in the page cache.
func (l *Log) Reread(g wire.GroupID, first, last wire.Slot) (recs []wire.Record, err error) {
	recs, _, err = controls{l}.RereadAtMost(g, first, last, math.MaxInt64)
	return recs, err
}

// RereadAtMost is like Reread, but shortens the range until its votes take at most limit bytes, or only one is left. It
// also returns the last slot of that range.
func (l controls) RereadAtMost(g wire.GroupID, first, last wire.Slot, limit int64) ([]wire.Record, wire.Slot, error) {
	if err := l.ready(); err != nil {
		return nil, last, err
	}
	group := l.groups.get(g)
	found := latestVotes{group: g, first: max(first, group.asked+1, group.trimmed+1), last: last, room: limit}
	var failure error
	for i := range group.spans {
		s := &group.spans[i]
		if max(s.first, found.first) > min(s.last, found.last) {
			continue
		}
		if err := l.scanSpan(s, &found); err != nil {
			failure = fmt.Errorf("wal: read slots %d to %d in %s: %w", s.first, s.last, segmentName(s.segment), err)
			found.endAt(s.first - 1) // the unread part may hold a later vote for any of the span's slots
			s.closed = true
		}
	}
	if failure != nil {
		return found.records(), last, failure
	}
	return found.records(), found.last, nil
}

// scanSpan passes the records of s to found.
func (l *Log) scanSpan(s *span, found *latestVotes) error {
	r := frameReader{file: l.active.file}
	if s.segment != l.active.id {
		f, err := l.c.FS.OpenRead(filepath.Join(l.c.Dir, segmentName(s.segment)))
		if err != nil {
			return err
		}
		defer f.Close()
		r.file = f
	}
	defer func() { r.buf.Release() }()
	missing := s.votes
	for from, to := range s.parts() {
		r.seek(from, to)
		for r.off < to {
			h, frame, err := r.frame()
			if err == nil && h.Group == found.group && isVote(h.Kind) {
				if slot := slotOf(frame); s.first <= slot && slot <= s.last {
					missing--
				}
				err = found.add(frame, location{s.segment, r.off})
			}
			if err != nil {
				return fmt.Errorf("offset %d: %w", r.off, err)
			}
			r.skip(len(frame))
		}
	}
	if missing > 0 { // no CRC covers the padding, so a damaged record can pass for it
		return fmt.Errorf("%d votes are missing: %w", missing, wire.ErrMagic)
	}
	return nil
}

// slotOf returns the slot in the frame of a vote, where it follows the ballot.
func slotOf(frame []byte) wire.Slot { return wire.Slot(le.Uint64(frame[wire.HeaderSize+8:])) }

// frameReader reads the records in a range of a segment, across commit groups. The range begins and ends with a record.
type frameReader struct {
	file     vfs.File
	off, end int64
	buf      *wire.Buffer
	ahead    []byte // the part of buf from off on
}

func (r *frameReader) seek(from, to int64) {
	*r = frameReader{file: r.file, buf: r.buf, off: from, end: to}
}

func (r *frameReader) skip(n int) {
	r.off += int64(n)
	r.ahead = r.ahead[n:]
}

// fill makes r.ahead hold at least n bytes.
func (r *frameReader) fill(n int) error {
	if n <= len(r.ahead) {
		return nil
	}
	if int64(n) > r.end-r.off {
		return wire.ErrShort
	}
	n = max(n, int(min(r.end-r.off, spanBytes)))
	buf := wire.Get(n)
	p := buf.Extend(n)
	have := copy(p, r.ahead)
	r.buf.Release()
	r.buf = buf
	r.ahead = p
	_, err := r.file.ReadAt(p[have:], r.off+int64(have))
	return err
}

// frame moves to the next record, and returns it. It verifies every CRC, because damage could otherwise hide a vote.
func (r *frameReader) frame() (h wire.Header, frame []byte, err error) {
	if err := r.skipGroupHeader(); err != nil {
		return h, nil, err
	}
	if h, err = wire.ParseHeader(r.ahead); err != nil {
		return h, nil, err
	}
	if err := r.fill(h.Size()); err != nil {
		return h, nil, err
	}
	frame = r.ahead[:h.Size()]
	_, err = wire.CheckFrame(frame)
	return h, frame, err
}

// skipGroupHeader skips the padding and the header between two commit groups, if they come next. It leaves the header of
// a frame in r.ahead.
func (r *frameReader) skipGroupHeader() error {
	if err := r.fill(wire.HeaderSize); err != nil || le.Uint32(r.ahead) == wire.Magic {
		return err
	}
	pad := int(alignUp(r.off, sectorSize) - r.off)
	if err := r.fill(pad + groupHeaderSize + wire.HeaderSize); err != nil {
		return err
	}
	if le.Uint32(r.ahead[pad:]) != groupMagic {
		return wire.ErrMagic
	}
	r.skip(pad + groupHeaderSize)
	return nil
}
