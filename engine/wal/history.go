package wal

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// Verdict describes the state in which Replay found the end of the log. Damage anywhere else makes Replay fail instead.
type Verdict struct {
	// Torn is true if the log ended with an incomplete write, which Replay truncated. This is the normal result of a
	// power loss during a write, and nothing in the log shows that the write was acknowledged. However, a final write that
	// was acknowledged and later damaged looks the same (see "Limitations" in the package comment).
	Torn bool
	// Unfinished is true if the torn tail looks as a power loss leaves it: whole sectors have their earlier contents.
	Unfinished bool
	// Ambiguous is true if the tail looks unfinished, but differs from a complete write in only one bit. That counts as
	// damage, because the write may have been acknowledged, so Unfinished is false.
	Ambiguous bool

	File   string   // the newest segment
	Offset int64    // the byte offset at which the log now ends
	Bytes  int64    // if Torn, the estimated size of the truncated tail in bytes
	LSN    wire.LSN // if Torn, the LSN of the first truncated record
	Groups int      // if Torn, the number of intact commit groups that were truncated too; 0 under the Always policy
	Reason string   // if Torn, a description of the damage
}

func (v Verdict) String() string {
	if !v.Torn {
		return "clean"
	}
	reason := v.Reason
	if v.Unfinished {
		reason += ", as after a write that a power loss left unfinished"
	}
	if v.Ambiguous {
		reason += ", either by a flipped bit or by a power loss during the write"
	}
	return fmt.Sprintf("torn tail truncated in %s at offset %d: %d bytes, including %d intact commit groups, "+
		"starting at LSN %d; none of it is known to have been acknowledged (%s)",
		v.File, v.Offset, v.Bytes, v.Groups, v.LSN, reason)
}

// history is the result of reading a log directory without modifying it.
type history struct {
	tail      *walker // the reader of the newest segment, positioned at the end of the log
	verdict   Verdict
	stale     []extent // see findStale
	lastSeal  *sealed  // the closing header of the second-newest segment, or nil if there is only one segment
	leftovers []uint64 // IDs of obsolete segments whose files still exist
	spares    []string
	tmps      []string
	cuts      []string // names of the files that record writes cut short by a full disk; see Log.noteCut
	cut       bool     // the log ends with a write that a full disk cut short
}

// sealed holds the header that closes a segment (its seal), and the place where that header belongs. The header may be
// missing on disk if a crash interrupted the switch to the next segment.
type sealed struct {
	name      string
	off, size int64
	seal      [groupHeaderSize]byte
	table     sectorTable // the sectors below off
}

// historyVisitor holds the callbacks that readHistory calls, in log order. Any of them may be nil.
type historyVisitor struct {
	begin func(w *walker) // called before a segment's first commit group
	group func(off int64, h *groupHeader) error
	// record is called for each record. frame is valid only during the call.
	record func(w *walker, off int64, lsn wire.LSN, frame []byte) error
	end    func(w *walker, e ending) // called after a segment's last commit group
}

// readHistory reads the log in dir, oldest segment first. It checks that every segment belongs to the given node and
// cluster.
func readHistory(fsys FS, dir string, owner Identity, v historyVisitor) (*history, error) {
	h, err := readSegments(fsys, dir, owner, v)
	if err != nil {
		if newer := checkVersions(fsys, dir); newer != nil {
			// If any file has a newer format version, report that instead of err.
			return h, newer
		}
	}
	return h, err
}

func readSegments(fsys FS, dir string, owner Identity, v historyVisitor) (*history, error) {
	h := &history{}
	ids, err := h.list(fsys, dir)
	if err != nil {
		return h, err
	}
	ids, buf, err := h.neededOf(fsys, dir, owner, ids)
	if err != nil {
		return h, err
	}
	for i, id := range ids {
		w, err := openWalker(fsys, filepath.Join(dir, segmentName(id)), id, owner, buf)
		if err != nil {
			return h, err
		}
		w.restores = h.restores()
		w.keepsTable = i >= len(ids)-2
		w.older = i < len(ids)-1
		if v.begin != nil {
			v.begin(w)
		}
		end, err := w.walk(v.of(w))
		if err == nil && i < len(ids)-1 {
			if err = h.link(fsys, dir, w, end); err == nil && i == len(ids)-2 {
				h.lastSeal.table = w.usedTable()
			}
		} else if err == nil {
			h.tail = w
			h.verdict, err = classifyEnd(dir, w, end)
			h.verdict = h.explainCut(id, h.verdict)
			if end.writing && h.verdict.Groups == 0 { // the header comes last, so the write was not acknowledged
				h.verdict = Verdict{File: w.name, Offset: w.off}
			}
			h.stale = h.findStale()
			err = cmp.Or(w.err, err)
		}
		w.file.Close()
		buf = w.p
		if v.end != nil {
			v.end(w, end)
		}
		if err != nil {
			return h, err
		}
	}
	return h, nil
}

// restores reports whether a header that was to be written last is restored. After a full disk has cut a write short, the
// group was not acknowledged, and there may be no space to write its header.
func (h *history) restores() bool { return len(h.cuts) == 0 }

// The of method converts v to the visitor type that w.walk takes.
func (v historyVisitor) of(w *walker) visitor {
	wv := visitor{group: v.group}
	if v.record != nil {
		wv.record = func(off int64, lsn wire.LSN, frame []byte) error { return v.record(w, off, lsn, frame) }
	}
	return wv
}

// list returns the IDs of the segments in dir in ascending order, and stores the names of spare and temporary files in
// h.
func (h *history) list(fsys FS, dir string) ([]uint64, error) {
	names, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("wal: list: %w", err)
	}
	var ids []uint64
	for _, n := range names {
		if id, ok := parseName(n, segmentPrefix); ok {
			ids = append(ids, id)
		} else if _, ok := parseName(n, sparePrefix); ok {
			h.spares = append(h.spares, n)
		} else if n == cutPlace {
			continue
		} else if _, _, ok := parseCut(n); ok {
			h.cuts = append(h.cuts, n)
		} else if strings.HasSuffix(n, tmpSuffix) {
			h.tmps = append(h.tmps, n)
		}
	}
	slices.Sort(ids)
	if len(ids) == 0 {
		return nil, &CorruptError{File: filepath.Join(dir, segmentName(1)), Reason: "the log has no segment"}
	}
	return ids, nil
}

// neededOf returns the IDs of the segments that the log still needs, or an error if one of them is missing. It reads
// the ID of the oldest needed segment from the newest segment, and ignores any older files. The caller may reuse buf to
// read the next segment.
func (h *history) neededOf(fsys FS, dir string, owner Identity, ids []uint64) (needed []uint64, buf []byte, err error) {
	newest := ids[len(ids)-1]
	w, err := openWalker(fsys, filepath.Join(dir, segmentName(newest)), newest, owner, nil)
	if err != nil {
		return nil, nil, err
	}
	defer w.file.Close()
	w.restores = h.restores()
	_, damage := w.walk(visitor{})
	if w.err != nil {
		return nil, nil, w.err
	}
	from, _ := slices.BinarySearch(ids, w.oldest)
	h.leftovers = ids[:from]
	ids = ids[from:]
	for i := range ids {
		if want := w.oldest + uint64(i); ids[i] != want {
			if damage != nil {
				// The newest segment is damaged, so report that instead of the missing file. The file may have been
				// removed on purpose, and the header that records the removal may be in the damaged part.
				return nil, nil, damage
			}
			return nil, nil, &CorruptError{
				File:   filepath.Join(dir, segmentName(want)),
				Reason: fmt.Sprintf("the file is missing: the log needs segments %d to %d", w.oldest, newest),
			}
		}
	}
	return ids, w.p, nil
}

// link checks that the next segment continues the one that w has just read. It recomputes the seal (the header that
// ends a full segment) from w's contents, and compares the seal's CRC with the copy in the next segment's header. If
// they match, no data is missing, even if the seal itself is not on disk. A missing seal then only means that a crash
// interrupted the switch to the next segment, and Replay writes the seal.
func (h *history) link(fsys FS, dir string, w *walker, end ending) error {
	name := filepath.Join(dir, segmentName(w.header.ID+1))
	p, err := vfs.ReadStart(fsys, name, segmentHeaderSize)
	if err != nil {
		return readError(name, 0, err)
	}
	next, err := decodeSegmentHeader(name, p)
	if err != nil {
		return err
	}
	s := &sealed{name: w.name, off: w.off, size: w.header.Size}
	seal := sealOf(w.header.ID, w.next, next.Oldest, w.chain)
	seal.encode(s.seal[:], w.seed)
	switch follows := next.Prev == seal.CRC && next.First == w.next; {
	case !follows && end.sealed:
		return &CorruptError{File: name,
			Reason: fmt.Sprintf("segment %d begins at LSN %d and does not follow segment %d, which ends before LSN %d",
				next.ID, next.First, w.header.ID, w.next)}
	case !follows:
		reason := cmp.Or(end.reason, fmt.Sprintf("the segment has an end marker before LSN %d", w.next))
		return w.corrupt("%s; this is not a torn write, because segment %d begins at LSN %d", reason, next.ID,
			next.First)
	}
	h.lastSeal = s
	return nil
}

// classifyEnd decides whether the newest segment ends cleanly, ends with an incomplete write, or is corrupt.
//
// Damaged data may be truncated only if there is no evidence that it was once durable. Such evidence comes from intact
// headers after the damage, because each header stores the LSN up to which the log was durable when the header was
// written.
//
// Under the Always policy, a commit group starts only after the previous one is synced, so any later commit group is
// evidence. Under the other policies, unsynced commit groups can reach the disk in any order. If none of the later ones
// is evidence, they are truncated together with the damage.
func classifyEnd(dir string, w *walker, end ending) (Verdict, error) {
	v := Verdict{File: w.name, Offset: w.off}
	if end.sealed {
		return v, &CorruptError{
			File: filepath.Join(dir, segmentName(w.header.ID+1)),
			Reason: fmt.Sprintf("the file is missing, although the seal of segment %d shows that it existed",
				w.header.ID),
		}
	}
	if w.groups == 0 {
		return v, w.corrupt("the segment's first commit group is damaged; " +
			"this is not a torn write, because it was synced when the segment was created")
	}
	later := w.later(w.off)
	if plant.Is(plant.ZeroIsEnd) && allZero(w.page()[:sectorSize]) {
		return v, nil
	}
	reason := cmp.Or(end.reason, fmt.Sprintf("found the end marker, expected the group at LSN %d", w.next))
	v.Bytes = end.claims
	for _, f := range later {
		if f.Durable >= w.next && !plant.Is(plant.TornTailAlways) {
			return v, w.corrupt("%s; this is not a torn write, because the header for LSN %d at offset %d "+
				"shows that the log was durable through LSN %d",
				reason, f.First, f.off, f.Durable)
		}
		v.Bytes = max(v.Bytes, f.off+groupHeaderSize+int64(f.Length)-w.off)
		if f.Flags&flagEnd == 0 {
			v.Groups++
		}
	}
	if end.reason == "" && len(later) == 0 {
		return v, nil
	}
	v.Torn = true
	v.LSN = w.next
	v.Reason = reason
	v.Unfinished, v.Ambiguous = w.unfinished(later)
	v.Bytes = min(v.Bytes, w.header.Size-w.off)
	return v, nil
}
