package wal

import (
	"hash/crc32"
	"slices"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/wire"
)

// This file tells a write that a power loss left unfinished from damage. An unfinished write leaves whole sectors with
// their earlier contents. In a new file those are zeros. For a reused file, the sector table has their CRCs.

// tableStart returns the offset of the sector table in a segment of the given size. The table takes whole pages, so that
// the padding of an end marker never reaches it.
func tableStart(size int64) int64 { return size - alignUp(size/sectorSize*crc32.Size, pageSize) }

// sectorTable holds the CRC of each sector of a segment, from the first one on.
type sectorTable []byte

// add appends the sectors that bufs hold. Their total size must be a multiple of the sector size.
func (t sectorTable) add(bufs ...[]byte) sectorTable {
	crc, room := uint32(0), sectorSize
	for _, p := range bufs {
		for len(p) > 0 {
			n := min(room, len(p))
			crc, p = crc32.Update(crc, wire.Castagnoli, p[:n]), p[n:]
			if room -= n; room == 0 {
				t, crc, room = le.AppendUint32(t, crc), 0, sectorSize
			}
		}
	}
	return t
}

// untouched reports whether the sector at off holds what it did before this segment was begun.
func (w *walker) untouched(off int64) bool {
	if size := w.header.Size; w.oldTable == nil {
		w.oldTable = make(sectorTable, size-tableStart(size))
		w.read(w.oldTable, tableStart(size))
	}
	p := w.sector(off)
	return allZero(p) || crc32.Checksum(p, wire.Castagnoli) == le.Uint32(w.oldTable[off/sectorSize*crc32.Size:])
}

// unfinished reports whether the torn tail at w.off looks like an unfinished write. later holds the headers that follow.
// If a flipped bit explains the tail as well, it reports that instead.
func (w *walker) unfinished(later []laterHeader) (unfinished, oneBit bool) {
	var h groupHeader
	switch {
	case !h.decode(w.at(w.off), w.header.ID, w.seed):
		// Only the previous write can have left this out, as its end marker. A later header proves that it was complete.
		return w.untouched(w.off) && len(later) == 0, false
	case h.Flags&flagEnd != 0: // the write's first sector is missing
		return h == w.mark || h == w.writingMark(), false
	}
	from, end := w.off+groupHeaderSize, w.off+groupHeaderSize+int64(h.Length)
	if w.untouched(alignUp(end, sectorSize)) { // the end marker is missing
		return true, false
	}
	// A value may itself hold what its sector did, above all zeros. So only the first bad record counts.
	for from < end {
		frame, err := wire.CheckFrame(w.at(from)[:end-from])
		if err != nil {
			break
		}
		from += int64(frame.Size())
	}
	if frame, err := wire.ParseHeader(w.at(from)[:end-from]); err == nil {
		end = min(end, from+max(int64(frame.Size()), wire.HeaderSize))
	} else {
		end = min(end, from+wire.HeaderSize)
	}
	for off := from &^ (sectorSize - 1); off < end; off += sectorSize {
		if w.untouched(off) {
			oneBit = w.oneBitFlipped(&h)
			return !oneBit, oneBit
		}
	}
	return false, false
}

// oneBitFlipped reports whether flipping one bit repairs the records of the commit group at w.off, whose header is h.
func (w *walker) oneBitFlipped(h *groupHeader) bool {
	body := w.at(w.off + groupHeaderSize)[:h.Length]
	// A CRC is linear. The difference that a flipped bit makes to it depends only on the bit's distance from the end.
	difference, effect := crc32.Update(w.seed, wire.Castagnoli, body)^h.Body, uint32(1)
	for bit := 8*int64(len(body)) - 1; bit >= 0; bit-- {
		if effect = effect>>1 ^ crc32.Castagnoli&-(effect&1); effect != difference {
			continue
		}
		// In a large group, some bit may fit by chance. The CRCs of the records rule out most such bits.
		body = slices.Clone(body)
		for body[bit/8] ^= 1 << (bit % 8); len(body) > 0; {
			frame, err := wire.CheckFrame(body)
			if err != nil {
				return false
			}
			body = body[frame.Size():]
		}
		return true
	}
	return false
}

// restoreHeader replaces the marker at w.off with the header that was to follow it, if the records and their end marker are
// complete. The write may then have been acknowledged, and only the disk have lost its last sector.
func (w *walker) restoreHeader() bool {
	h := groupHeader{Segment: w.header.ID, First: w.next, Prev: w.chain, Body: w.seed}
	for end := w.off + groupHeaderSize; ; {
		w.load(end + wire.HeaderSize)
		if next, err := wire.ParseHeader(w.at(end)); err == nil {
			w.load(end + int64(next.Size()) + 2*sectorSize) // the record, and an end marker after it
		}
		frame, err := wire.CheckFrame(w.at(end))
		if err != nil {
			return false
		}
		h.Body = wire.UpdateFrameCRC(h.Body, w.at(end)[:frame.Size()])
		h.Count, h.Length, end = h.Count+1, h.Length+uint32(frame.Size()), end+int64(frame.Size())
		var mark groupHeader
		if !mark.decode(w.at(alignUp(end, sectorSize)), h.Segment, w.seed) {
			continue
		}
		h.Durable, h.Oldest = mark.Durable, mark.Oldest
		for _, h.Flags = range []uint16{0, flagRelaxed} {
			var p [groupHeaderSize]byte
			if h.encode(p[:], w.seed); h.CRC == mark.Prev {
				copy(w.at(w.off), p[:])
				return true
			}
		}
	}
}

// hasTable reports whether the spare file f is new, or has the sector table of its last use.
func hasTable(f vfs.File, size int64) bool {
	var first [sectorSize]byte
	var entry [crc32.Size]byte
	_, err := f.ReadAt(first[:], 0)
	if err == nil {
		_, err = f.ReadAt(entry[:], tableStart(size))
	}
	return err == nil && (allZero(first[:]) || crc32.Checksum(first[:], wire.Castagnoli) == le.Uint32(entry[:]))
}

// writingMark returns the header that is at w.off while a commit group is written there with its header last.
func (w *walker) writingMark() groupHeader {
	m := writingMark(w.header.ID, w.next, w.chain)
	m.encode(make([]byte, groupHeaderSize), w.seed) // sets m.CRC
	return m
}
