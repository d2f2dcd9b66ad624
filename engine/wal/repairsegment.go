package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// repairSegment reads segment i and restores its damaged ranges in memory. If a range cannot be restored, that is
// recorded in the segment's err field. The returned error aborts the entire repair, and is either a file system error
// or a version mismatch.
func (r *repair) repairSegment(i int) error {
	s := r.segs[i]
	p, _, err := loadSectors(r.c.FS, s.name, nil)
	if err != nil {
		return fmt.Errorf("wal: repair: %w", err)
	}
	s.p = p
	h, err := decodeSegmentHeader(s.name, p)
	if err == nil {
		err = checkSegmentHeader(s.name, &h, s.id, r.owner, h.Size)
	}
	if err != nil {
		if h, err = r.repairHeader(i, err); err != nil {
			return r.markUnreadable(s, err)
		}
	}
	s.header, s.known = h, true
	if size := h.Size; int64(len(s.p)) != size { // the file was truncated or extended
		if size > repairFileMax {
			return r.markUnreadable(s, &CorruptError{File: s.name, Offset: 40,
				Reason: fmt.Sprintf("the header gives an invalid size of %d bytes", size)})
		}
		s.dirty = true
		resized := make([]byte, size)
		copy(resized, s.p)
		s.p = resized
	}
	m := segmentRepairer{r: r, i: i, s: s, w: newWalker(s.name, s.p, h), filled: map[int64]int{}}
	if err := m.run(); err != nil {
		return err
	}
	s.oldest, s.next, s.chain = m.w.oldest, m.w.next, m.w.chain
	if !s.dirty {
		s.p = nil
	}
	return nil
}

// markUnreadable records that segment s cannot be read at all, if err is a *CorruptError. It returns any other error,
// such as a version mismatch, which aborts the repair.
func (r *repair) markUnreadable(s *repairTarget, err error) error {
	var corrupt *CorruptError
	if !errors.As(err, &corrupt) {
		return err
	}
	s.err = &UnrepairableError{File: s.name, Offset: corrupt.Offset, Reason: corrupt.Reason,
		Missing: "no intact checksum is left to verify a reconstruction", Err: err}
	s.oldest = s.id
	return nil
}

// segmentRepairer repairs the commit groups of one segment.
type segmentRepairer struct {
	r *repair
	i int
	s *repairTarget
	w *walker

	before walker // the walker's position before the last commit group that it read
	filled map[int64]int
}

// run walks to the end of the segment and restores each damaged range that it meets. It returns an error only if a
// newer build wrote the segment.
func (m *segmentRepairer) run() error {
	for {
		end, err := m.w.walk(visitor{
			group: func(_ int64, h *groupHeader) error {
				m.before = *m.w
				if m.w.groups > 0 {
					m.r.flags = h.Flags
				}
				return nil
			},
			record: func(_ int64, _ wire.LSN, frame []byte) error { m.r.note(frame); return nil },
		})
		if isVersion(err) {
			return err
		}
		done, fault := m.ends(end, err)
		if fault == nil {
			return nil
		}
		if m.fill() || m.fillBefore() {
			continue
		}
		if !done {
			m.s.err = m.unrepairable(fault)
		}
		return nil
	}
}

// ends checks whether the walk stopped at the real end of the segment. There are three results:
//
//   - (true, nil): the walk reached the real end.
//   - (true, error): the log ends with an incomplete write, which is acceptable even if it cannot be restored.
//   - (false, error): the segment is damaged and must be restored.
func (m *segmentRepairer) ends(end ending, err error) (done bool, fault error) {
	if m.i == len(m.r.segs)-1 {
		if err != nil {
			return false, err
		}
		v, err := classifyEnd(m.r.c.Dir, m.w, end)
		if err != nil {
			return false, err
		}
		v = m.r.files.explainCut(m.w.header.ID, v)
		m.r.rep.Verdict = v
		if v.Torn {
			return true, &TornError{v}
		}
		return true, nil
	}
	next := m.r.segs[m.i+1]
	if err == nil && next.known {
		seal := sealOf(m.w.header.ID, m.w.next, next.header.Oldest, m.w.chain)
		seal.encode(make([]byte, groupHeaderSize), m.w.seed)
		if next.header.Prev == seal.CRC && next.header.First == m.w.next {
			return true, nil
		}
	} else if err == nil && end.sealed {
		return true, nil
	}
	if err == nil {
		err = m.w.corrupt("%s; this is not a torn write, because a later segment exists",
			cmp.Or(end.reason, fmt.Sprintf("the segment ends before LSN %d", m.w.next)))
	}
	return false, err
}

func (m *segmentRepairer) unrepairable(err error) error {
	e := &UnrepairableError{File: m.s.name, Offset: m.w.off, Reason: err.Error(), Err: err,
		Missing: fmt.Sprintf("the records starting at LSN %d are needed, "+
			"but none in the %d other directories match this log's checksums", m.w.next, len(m.r.c.From))}
	if corrupt, ok := errors.AsType[*CorruptError](err); ok {
		e.File, e.Offset, e.Reason = corrupt.File, corrupt.Offset, corrupt.Reason
	}
	return e
}

// fill tries to restore the damaged range at the walker's position.
func (m *segmentRepairer) fill() bool {
	w := m.w
	var h groupHeader
	if h.decode(w.at(w.off), w.header.ID, w.seed) && h.Flags&(flagEnd|flagSeal) == 0 && w.follows(&h) == nil {
		if m.search(&h, proof{}) {
			return true
		}
	}
	return m.searchByProofs()
}

// fillBefore is like fill, but assumes that the damage starts one commit group earlier. Append can add records to a
// commit group and then rewrite its header. If the disk lost the rewritten header, that commit group looks intact but
// is too short, and must be restored too.
func (m *segmentRepairer) fillBefore() bool {
	if m.before.off == 0 || m.before.off >= m.w.off {
		return false
	}
	here := *m.w
	if *m.w = m.before; m.searchByProofs() {
		return true
	}
	*m.w = here
	return false
}

// searchByProofs tries to rebuild the groups from the walker's position up to each of the nearest proofs.
func (m *segmentRepairer) searchByProofs() bool {
	all := m.proofs()
	return slices.ContainsFunc(all[:min(len(all), proofsTried)], func(p proof) bool { return m.search(nil, p) })
}

// proof describes the intact header that follows a damaged range. It is used when the headers inside the range are
// lost. Each header stores the CRC of the header before it, so this one intact header can verify a reconstruction of
// the entire range.
type proof struct {
	to    int64    // offset of the intact header, or -1 if it is the header of the next segment
	first wire.LSN // the LSN that follows the last record in the range
	// prev is the CRC that a correct reconstruction must produce. It is the CRC of the last header in the damaged
	// range. If p.to is -1, that header is the seal that closes the segment.
	prev   uint32
	oldest uint64
	at     *groupHeader
}

// proofsTried is the maximum number of intact headers that are tried as the end of a damaged range.
const proofsTried = 4

// proofs returns the intact headers that may directly follow the damaged range at the walker's position.
func (m *segmentRepairer) proofs() (all []proof) {
	for _, f := range m.w.later(m.w.off) {
		if f.First > m.w.next && f.Oldest >= m.w.oldest {
			h := f.groupHeader
			all = append(all, proof{to: f.off, first: f.First, prev: f.Prev, oldest: f.Oldest, at: &h})
		}
	}
	if m.i < len(m.r.segs)-1 {
		if next := m.r.segs[m.i+1]; next.known && next.header.First > m.w.next {
			all = append(all, proof{to: -1, first: next.header.First, prev: next.header.Prev,
				oldest: next.header.Oldest})
		}
	}
	return all
}

// search looks for the content of the damaged range. If it succeeds, it writes the content into the in-memory segment
// and adds the range to the report.
func (m *segmentRepairer) search(head *groupHeader, p proof) bool {
	if m.filled[m.w.off] > 1 {
		return false
	}
	m.r.pool.load()
	f := newFiller(m, head, p)
	if !f.search() {
		return false
	}
	place := RepairedPlace{File: m.s.name, Offset: m.w.off, LSN: m.w.next}
	f.write(&place)
	m.s.dirty = true
	m.filled[place.Offset]++
	m.r.rep.Places = append(m.r.rep.Places, place)
	return true
}

// note adds an intact record to the summary that the repair uses to guess damaged records.
func (r *repair) note(frame []byte) {
	r.prev = keyOf(frame)
	f := wire.GetCopy(frame)
	defer f.Release()
	var rec wire.Record
	if err := wire.DecodeRecord(f, &rec); err != nil {
		return
	}
	switch rec.Kind {
	case wire.KindRecMembers:
		return
	case wire.KindAccept, wire.KindLearn, wire.KindRecVote:
		t := r.last[rec.Group]
		r.last[rec.Group] = lastVote{rec.Slot, append(t.head[:0], frame[:wire.AcceptHeadroom]...)}
	}
	r.groups.note(&rec)
}

// recordLen returns the length of the intact record of this cluster at the start of p, or 0 if there is none.
func (r *repair) recordLen(p []byte) int {
	h, err := wire.CheckFrame(p)
	if err != nil || !h.Kind.IsRecord() || h.Cluster != r.owner.Cluster {
		return 0
	}
	return h.Size()
}

// countEqualBytes returns the number of positions at which p and q are equal. It compares at most the first 16 KiB.
func countEqualBytes(p, q []byte) (n int) {
	l := min(len(p), len(q), 1<<14)
	if bytes.Equal(p[:l], q[:l]) {
		return l
	}
	for i := range l {
		if p[i] == q[i] {
			n++
		}
	}
	return n
}
