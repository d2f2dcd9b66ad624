package wal

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// These constants limit the search for the content of one damaged range. The search checks at most 2^14 guesses against
// a 32-bit CRC, so the probability of accepting a wrong guess is below four in a million.
const (
	passes    = 36      // one pass per combination of settings (2 x 3 x 3 x 2); see filler.search
	proofsMax = 450     // limit for each pass
	stepsMax  = 1 << 13 // limit for each pass
)

// filler searches for the records that originally filled one damaged range of a segment. The search is depth-first and
// bounded, and tries the most likely records first.
type filler struct {
	r     *repair
	w     *walker
	head  *groupHeader // the damaged commit group's header, if it is intact
	proof proof        // an intact header after the damaged range; used only if f.head is nil
	end   int64        // the restored records must end at or before this offset

	last   map[wire.GroupID]wire.Slot // each Paxos group's last voted slot so far
	after  map[wire.GroupID]wire.Slot // for each Paxos group, the slot of its first vote after the damaged range
	intact map[int64]int              // caches the length of the intact record at an offset, or 0
	// tight requires that each Paxos group's last guessed vote is for the slot just before its slot in f.after.
	tight  bool
	next   map[int64]int64 // caches the offset of the next intact record after an offset
	strict bool            // keep the intact records in the range instead of replacing them
	width  int             // how many records copied from logs to try at each position
	first  [][]byte        // the expected records, if the damage is in the segment's first commit group

	cache map[candidateKey][]candidate

	steps, proofs int
	picks         []pick
}

// pick is one choice made by the search: a record or, if frame is nil, the header that completes a commit group.
type pick struct {
	frame  []byte
	found  bool // true if the record replaces a damaged one, false if it was already intact
	header groupHeader
	start  int64 // offset of the commit group
}

// cursor is the search's position in the damaged range.
type cursor struct {
	start, pos int64 // offsets of the current commit group and of the next record
	count      uint32
	body       uint32
	next       wire.LSN // LSN of the current commit group's first record
	chain      uint32
	oldest     uint64
	prev       frameKey
	derived    int // how many more records the search may construct itself instead of copying them from a log
}

func newFiller(m *segmentRepairer, head *groupHeader, p proof) *filler {
	f := &filler{r: m.r, w: m.w, head: head, proof: p, last: map[wire.GroupID]wire.Slot{},
		after: map[wire.GroupID]wire.Slot{}, intact: map[int64]int{}, cache: map[candidateKey][]candidate{},
		next: map[int64]int64{}}
	for g, t := range m.r.last {
		f.last[g] = t.slot
	}
	switch {
	case head != nil:
		f.end = f.w.off + groupHeaderSize + int64(head.Length)
	case p.to >= 0:
		f.end = p.to
	default:
		f.end = int64(len(f.w.p)) - sealSize
	}
	f.end = min(f.end, int64(len(f.w.p)))
	if f.w.groups == 0 {
		f.first = m.opening()
	}
	f.startSlots()
	return f
}

// opening returns the records that the segment is expected to start with: the membership, promises and trim points. It
// computes them from the earlier segments that could be read.
func (m *segmentRepairer) opening() (frames [][]byte) {
	l := Log{id: m.r.owner, groups: m.r.groups}
	members := m.w.header.Members
	l.members.Store(&members)
	recs := l.opening()
	for _, rec := range recs {
		frames = append(frames, slices.Clone(rec.Frame.Bytes()))
		rec.Frame.Release()
	}
	return frames
}

// startSlots finds each Paxos group's first vote after the damaged range, and stores that vote's slot in f.after. If
// group g has no vote before the range, startSlots also sets f.last[g] slightly below f.after[g], so that the search
// for the lost votes has a starting point.
func (f *filler) startSlots() {
	const near = 1 << 16 // how many bytes to scan after the damaged range
	for off := f.end; off < min(f.end+near, int64(len(f.w.p))); {
		n := f.at(off)
		if n == 0 {
			off++
			continue
		}
		if g, slot, ok := voteIn(f.w.p[off:]); ok && f.after[g] == 0 {
			f.after[g] = slot
			if _, ok := f.last[g]; !ok {
				f.last[g] = slot - min(slot, 1+wire.Slot(f.lost()))
			}
		}
		off += int64(n)
	}
}

// voteIn returns the Paxos group and slot of a vote record. ok is false if the record is not a vote.
func voteIn(frame []byte) (g wire.GroupID, slot wire.Slot, ok bool) {
	if !isVote(wire.Kind(frame[5])) {
		return 0, 0, false
	}
	return wire.GroupID(le.Uint32(frame[16:])), wire.Slot(le.Uint64(frame[wire.HeaderSize+8:])), true
}

// lost returns the number of records in the damaged range.
func (f *filler) lost() int64 {
	if f.head != nil {
		return int64(f.head.Count)
	}
	return int64(f.proof.first - f.w.next)
}

// search tries to reconstruct the records in the damaged range, and reports whether it succeeded. It makes one pass for
// each combination of four settings, starting with the most restrictive. From the slowest-changing to the fastest, the
// settings are:
//
//   - tight: whether the votes in the range must lead up to the first slot after the range without a gap.
//   - width: how many candidate records are tried at each position (one, two or all).
//   - derived: how many records may be constructed instead of copied from a log (zero, one or two).
//   - strict: whether intact records inside the range must be kept.
func (f *filler) search() bool {
	begin := cursor{start: f.w.off, pos: f.w.off + groupHeaderSize, body: f.w.seed, next: f.w.next, chain: f.w.chain,
		oldest: f.w.oldest, prev: f.r.prev}
	if begin.pos > f.end {
		return false
	}
	for pass := range passes {
		f.tight, f.strict, begin.derived, f.width = pass < passes/2, pass%2 == 0, pass/2%3,
			[]int{1, 2, math.MaxInt}[pass/6%3]
		f.picks, f.steps, f.proofs = f.picks[:0], 0, 0
		if f.from(begin) {
			return true
		}
	}
	return false
}

// The from method continues the search at c, and reports whether it found a solution.
func (f *filler) from(c cursor) bool {
	if f.steps++; f.steps > stepsMax || f.proofs >= proofsMax {
		return false
	}
	kept, lasts := len(f.picks), map[wire.GroupID]wire.Slot(nil)
	for f.strict && f.more(&c) {
		n := f.at(c.pos)
		if n == 0 || c.pos+int64(n) > f.end {
			break
		}
		frame := f.w.p[c.pos : c.pos+int64(n)]
		if lasts == nil {
			lasts = map[wire.GroupID]wire.Slot{}
		}
		f.push(&c, frame, false, lasts)
	}
	if f.close(c) || f.extend(c) {
		return true
	}
	f.picks = f.picks[:kept]
	maps.Copy(f.last, lasts)
	return false
}

// at returns the length of the intact record at off, or 0 if there is none.
func (f *filler) at(off int64) int {
	n, ok := f.intact[off]
	if !ok {
		n = f.r.recordLen(f.w.at(off))
		f.intact[off] = n
	}
	return n
}

// stretch returns the offset by which a replacement record at off must end. If f.strict is set, this is the start of
// the next intact record. Otherwise it is the end of the damaged range.
func (f *filler) stretch(off int64) int64 {
	if !f.strict {
		return f.end
	}
	to, ok := f.next[off]
	for to = max(to, off+1); !ok && to < f.end; to++ {
		at := bytes.Index(f.w.p[to:f.end], frameMagic)
		if at < 0 {
			to = f.end
			break
		}
		if to += int64(at); f.at(to) > 0 {
			break
		}
	}
	f.next[off] = min(to, f.end)
	return f.next[off]
}

// more reports whether the commit group can take another record.
func (f *filler) more(c *cursor) bool {
	if f.head != nil {
		return c.count < f.head.Count
	}
	return c.next+wire.LSN(c.count) < f.proof.first
}

// push appends a record to the sequence that the search is trying. If the record is a vote, push updates f.last and
// saves the old value in the map argument, so that the caller can backtrack.
func (f *filler) push(c *cursor, frame []byte, found bool, was map[wire.GroupID]wire.Slot) {
	f.picks = append(f.picks, pick{frame: frame, found: found})
	if g, slot, ok := voteIn(frame); ok {
		if _, ok := was[g]; !ok {
			was[g] = f.last[g]
		}
		f.last[g] = slot
	}
	c.body = wire.UpdateFrameCRC(c.body, frame)
	c.pos += int64(len(frame))
	c.count++
	c.prev = keyOf(frame)
}

// extend tries each candidate for the next record, and reports whether one leads to a solution.
func (f *filler) extend(c cursor) bool {
	if !f.more(&c) {
		return false
	}
	to := f.stretch(c.pos)
	for n, cand := range f.candidates(&c) {
		if n >= f.width && cand.derived == 0 || cand.derived > c.derived || c.pos+int64(len(cand.frame)) > to {
			continue
		}
		if g, slot, ok := voteIn(cand.frame); ok && f.tight && slot >= f.after[g] && f.after[g] > 0 {
			continue
		}
		kept, was, next := len(f.picks), map[wire.GroupID]wire.Slot{}, c
		next.derived -= cand.derived
		f.push(&next, cand.frame, true, was)
		if f.from(next) {
			return true
		}
		f.picks = f.picks[:kept]
		maps.Copy(f.last, was)
	}
	return false
}

// close ends the current commit group at c and continues the search from there. It reports whether the search then
// restores the whole damaged range.
func (f *filler) close(c cursor) bool {
	if c.count == 0 {
		return false
	}
	if f.head != nil {
		return f.closeKnown(c)
	}
	to := alignUp(c.pos, sectorSize)
	next := c.next + wire.LSN(c.count)
	if f.proof.to >= 0 && (to > f.proof.to || (to == f.proof.to) != (next == f.proof.first)) ||
		f.proof.to < 0 && to > f.end ||
		next == f.proof.first && !f.fits() {
		return false
	}
	for _, h := range f.headers(&c) {
		h.encode(make([]byte, groupHeaderSize), f.w.seed)
		f.picks = append(f.picks, pick{header: h, start: c.start})
		if next == f.proof.first {
			f.proofs++
			if f.proved(&h, next) {
				return true
			}
		} else {
			after := cursor{start: to, pos: to + groupHeaderSize, body: f.w.seed, next: next, chain: h.CRC,
				oldest: h.Oldest, prev: c.prev, derived: c.derived}
			if after.pos <= f.end && f.from(after) {
				return true
			}
		}
		f.picks = f.picks[:len(f.picks)-1]
	}
	return false
}

// fits reports whether, in every Paxos group, the last guessed vote is for the slot just before the first vote after
// the damaged range. It always returns true if f.tight is false.
func (f *filler) fits() bool {
	if !f.tight {
		return true
	}
	for g, slot := range f.after {
		if f.last[g]+1 != slot {
			return false
		}
	}
	return true
}

// closeKnown is like close, for a commit group whose header is intact. It checks the guessed records against the
// header's CRC.
func (f *filler) closeKnown(c cursor) bool {
	if c.count != f.head.Count || c.pos != f.end || !f.fits() {
		return false
	}
	f.proofs++
	h := *f.head
	if c.body != h.Body && !plant.Is(plant.RepairUnproven) {
		return false
	}
	h.Body = c.body
	h.encode(make([]byte, groupHeaderSize), f.w.seed)
	f.picks = append(f.picks, pick{header: h, start: c.start})
	return true
}

// proved reports whether the guessed header h is correct. The intact header after the damaged range stores its
// predecessor's CRC, and the guess must reproduce that CRC.
func (f *filler) proved(h *groupHeader, next wire.LSN) bool {
	if f.proof.to >= 0 {
		return h.CRC == f.proof.prev
	}
	seal := sealOf(h.Segment, next, f.proof.oldest, h.CRC)
	seal.encode(make([]byte, groupHeaderSize), f.w.seed)
	return seal.CRC == f.proof.prev
}

// headers returns the headers that the commit group ending at c may have had. There can be several, because the
// preceding data does not determine every field. Under the Always policy, the only unknown field is Oldest, which grows
// when Trim frees a segment.
func (f *filler) headers(c *cursor) (all []groupHeader) {
	h := groupHeader{Segment: f.w.header.ID, First: c.next, Durable: c.next - 1, Oldest: c.oldest, Count: c.count,
		Length: uint32(c.pos - c.start - groupHeaderSize), Prev: c.chain, Body: c.body}
	if c.start == segmentHeaderSize { // This is the segment's first commit group, so all header fields are known.
		return append(all, h)
	}
	flags := []uint16{f.r.flags}
	if at := f.proof.at; at != nil && at.Flags&(flagEnd|flagSeal) == 0 && at.Flags != f.r.flags {
		flags = append(flags, at.Flags)
	}
	for oldest := c.oldest; oldest <= min(f.proof.oldest, c.oldest+8); oldest++ {
		for _, fl := range flags {
			h.Flags, h.Oldest = fl, oldest
			durables := []wire.LSN{c.next - 1}
			if fl&flagRelaxed != 0 {
				durables = append(durables, f.w.mark.Durable)
				if at := f.proof.at; at != nil {
					durables = append(durables, min(at.Durable, c.next-1))
				}
			}
			slices.Sort(durables)
			for _, d := range slices.Compact(durables) {
				h.Durable = d
				all = append(all, h)
			}
		}
	}
	return all
}

// write copies the headers and records that the search found into the in-memory segment, and zeroes their padding.
func (f *filler) write(place *RepairedPlace) {
	p, first := f.w.p, 0
	for i, pk := range f.picks {
		if pk.frame != nil {
			if pk.found {
				place.Records++
			}
			continue
		}
		place.Groups++
		pos := pk.start + groupHeaderSize
		var records [][]byte
		for _, q := range f.picks[first:i] {
			records = append(records, q.frame)
		}
		// Concatenate before copying, because intact records point into p and could be overwritten.
		copy(p[pos:], slices.Concat(records...))
		pos += int64(pk.header.Length)
		h := pk.header
		h.encode(p[pk.start:], f.w.seed)
		end := alignUp(pos, sectorSize)
		clear(p[pos:end])
		place.Bytes = end - place.Offset
		first = i + 1
	}
}
