package kv

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"runtime"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// A snapshot consists of a header followed by all rows, with no trailer:
//
//	header    magic 8 bytes | hash u64 | slot u64 | commands u64 | rows u64 | {the other fields of head, u64 each}
//	KV row    uvarint key length | key | flags u8 | uvarint version, slot | uvarint length | value |
//	          {uvarint row} | [uvarint deadline]
//	Null row  session u64 | count u64 | sum u64 | slot u64
//
// Only kvMagic2 has the parts in braces. Its rows may come in any order, so that each store can read its records in
// sequence. In the other formats they are in the order of their creation. A store at level 0 writes kvMagic.
const (
	kvMagic   = "PAXKV001"
	kvMagic2  = "PAXKV002"
	nullMagic = "PAXNUL01"

	snapHeadSize    = 40
	sessionRowBytes = 32
)

// snapHead is a decoded snapshot header.
type snapHead struct {
	hash     chain
	slot     wire.Slot
	commands uint64
	rows     uint64
}

func (h snapHead) append(dst []byte, magic string) []byte {
	dst = append(dst, magic...)
	dst = le.AppendUint64(dst, uint64(h.hash))
	dst = le.AppendUint64(dst, uint64(h.slot))
	dst = le.AppendUint64(dst, h.commands)
	return le.AppendUint64(dst, h.rows)
}

func readHead(r io.Reader, magic string) (snapHead, error) {
	var p [snapHeadSize]byte
	if _, err := io.ReadFull(r, p[:]); err != nil {
		return snapHead{}, fmt.Errorf("kv: snapshot's head: %w", err)
	}
	if string(p[:8]) != magic {
		return snapHead{}, fmt.Errorf("%w: snapshot of another state machine (%q, want %q)", ErrMalformed, p[:8], magic)
	}
	return snapHead{chain(le.Uint64(p[8:])), wire.Slot(le.Uint64(p[16:])), le.Uint64(p[24:]), le.Uint64(p[32:])}, nil
}

// Snapshot implements engine.StateMachine. It copies only one pointer per 4096 keys.
func (m *KV) Snapshot() (engine.Snapshot, error) {
	return &memorySnapshot{m.records.freeze(), m.head, m.numbers, m.records.sweep.at}, nil
}

// memorySnapshot implements engine.Snapshot and upkeep.OnceWriter for a KV.
type memorySnapshot struct {
	view    recordsView
	head    head
	numbers rowNumbers
	sweep   *aligned.Int64 // see sweep.at
}

func (s *memorySnapshot) Release() { s.view.release() }

func (s *memorySnapshot) WriteTo(w io.Writer) (int64, error) { return s.write(w, new(aligned.Int64)) }

func (s *memorySnapshot) WriteOnce(w io.Writer) (int64, error) {
	defer s.sweep.Store(0)
	return s.write(w, s.sweep)
}

// write writes the snapshot, and publishes its progress in at.
func (s *memorySnapshot) write(w io.Writer, at *aligned.Int64) (int64, error) {
	v := &s.view
	v.copyRefs()
	return writeSnapshot(w, s.head, func(yield func(uint64, record) bool) {
		for i, row := range s.numbers.from(0, len(v.refs)) {
			if v.refs[i].long() {
				at.Store(int64(i) + 1)
			}
			if r := v.at(i); r != nil && !yield(row, r) {
				return
			}
		}
	})
}

// Snapshot implements engine.StateMachine.
func (m *Null) Snapshot() (engine.Snapshot, error) {
	v := m.rows.freeze()
	h := snapHead{m.hash, m.slot, m.commands, uint64(v.rows)}
	return frozen{func(w io.Writer) (int64, error) {
		out := snapWriter{w: w, buf: h.append(nil, nullMagic)}
		for i := 0; i < v.rows && out.flush(flushBytes); i++ {
			out.buf = appendSnapSession(out.buf, v.at(i))
		}
		out.flush(1)
		return out.n, out.err
	}, v.release}, nil
}

// frozen implements engine.Snapshot.
type frozen struct {
	write   func(io.Writer) (int64, error)
	release func()
}

func (f frozen) WriteTo(w io.Writer) (int64, error) { return f.write(w) }
func (f frozen) Release()                           { f.release() }

// flushBytes is the buffer size for reading and writing snapshots.
const flushBytes = 64 << 10

// snapWriter buffers a snapshot that is being written.
type snapWriter struct {
	w   io.Writer
	buf []byte
	n   int64
	err error
}

// flush writes the buffer if it has at least the given length. It reports whether all writes have succeeded.
func (s *snapWriter) flush(least int) bool {
	if len(s.buf) >= least && s.err == nil {
		n, err := s.w.Write(s.buf)
		s.buf, s.n, s.err = s.buf[:0], s.n+int64(n), err
	}
	return s.err == nil
}

// writeSnapshot writes a store's snapshot. records must yield each record once with its row, and in row order unless
// h.numbersRows.
func writeSnapshot(w io.Writer, h head, records iter.Seq2[uint64, record]) (int64, error) {
	out, rows := snapWriter{w: w, buf: make([]byte, 0, min(headSize+64*h.rows, flushBytes+4096))}, uint64(0)
	out.buf = h.appendSnapshotHead(out.buf)
	for row, r := range records {
		buf := append(wire.AppendCommand(out.buf, r.key()), r.flags())
		buf = binary.AppendUvarint(buf, r.version())
		buf = binary.AppendUvarint(buf, uint64(r.slot()))
		buf = wire.AppendCommand(buf, r.value())
		if h.numbersRows() {
			buf = binary.AppendUvarint(buf, row)
		}
		if deadline := r.deadline(); deadline != 0 {
			buf = binary.AppendUvarint(buf, deadline)
		}
		if out.buf, rows = buf, rows+1; !out.flush(flushBytes) {
			break
		}
	}
	if out.flush(1) && rows != h.rows {
		return out.n, fmt.Errorf("%w: kv: the store has %d keys, but should have %d", engine.ErrStoreFailed, rows, h.rows)
	}
	return out.n, out.err
}

func appendSnapSession(dst []byte, r *SessionRow) []byte {
	dst = le.AppendUint64(dst, uint64(r.Session))
	dst = le.AppendUint64(dst, r.Count)
	dst = le.AppendUint64(dst, r.Sum)
	return le.AppendUint64(dst, uint64(r.Slot))
}

// Restore implements engine.StateMachine. It reads src to the end, and replaces the state only if the entire snapshot
// is valid. Open snapshots of the old state remain valid.
//
// The exception is a call by a node, which stops if Restore fails. The old state is then dropped first, to save memory.
func (m *KV) Restore(src io.Reader) error {
	if _, ok := src.(upkeep.FinalSource); ok {
		m.drop()
	}
	type placed struct {
		row uint64
		at  ref
	}
	var all []placed
	next := newMemory()
	h, err := readSnapshot(src, func(it *item) error {
		at, r := next.records.alloc(it.size())
		r.set(it)
		all = append(all, placed{it.row, at})
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b placed) int { return cmp.Compare(a.row, b.row) })
	for i, p := range all {
		r := next.records.record(p.at)
		if next.lookup(r.key()) != nil || i > 0 && p.row == all[i-1].row {
			return fmt.Errorf("%w: a key or its row twice in a snapshot", ErrMalformed)
		}
		next.link(p.row, p.at, r)
	}
	next.sort(false, int(h.rows-h.unsorted))
	m.head, m.memory = h, *next
	m.feeds.reset()
	m.lockWaits.reset()
	return nil
}

// collectBytes is the size of a dropped state that is worth a garbage collection.
const collectBytes = 16 << 20

// drop frees the records. Without a collection, the heap could double before their memory is reused.
func (m *KV) drop() {
	large := m.memory.used >= collectBytes
	m.memory = *newMemory()
	if large {
		runtime.GC()
	}
}

// readSnapshot reads a store's snapshot to its end, and passes each item to add. It does not look for duplicates.
func readSnapshot(src io.Reader, add func(*item) error) (h head, err error) {
	in := bufio.NewReaderSize(src, flushBytes)
	if p, _ := in.Peek(headSizeMax); bytes.HasPrefix(p, []byte(kvMagic2)) {
		var rest []byte
		if rest, err = h.unmarshal(p); err == nil && (h.level == 0 || h.level > feature.Highest || h.unsorted > h.rows) {
			err = fmt.Errorf("%w: snapshot's head, of level %d", ErrMalformed, h.level)
		}
		_, _ = in.Discard(len(p) - len(rest)) // these bytes are buffered
	} else {
		h, err = readLevel0Head(in)
	}
	if err != nil {
		return h, err
	}
	var it item
	var sums counts
	for i := range h.rows {
		it.row = i
		if err = it.read(in, &h); err == nil {
			sums.add(it.key, len(it.value), it.flags(), 1)
			err = add(&it)
		}
		if err != nil {
			return h, fmt.Errorf("kv: snapshot's row %d of %d: %w", i, h.rows, err)
		}
	}
	if h.numbersRows() && sums != h.counts {
		return h, fmt.Errorf("%w: snapshot's rows add up to %+v, not %+v", ErrMalformed, sums, h.counts)
	}
	h.counts = sums
	return h, atEnd(in)
}

// read reads the next row of the snapshot with the head h, reusing its buffers. It checks the lengths against the key
// and command limits first, so a corrupt length cannot cause a huge allocation.
func (it *item) read(in *bufio.Reader, h *head) (err error) {
	number := func(present bool, otherwise uint64) uint64 {
		if present && err == nil {
			otherwise, err = binary.ReadUvarint(in)
		}
		return otherwise
	}
	err = readBytes(in, &it.key, KeyBytesMax)
	flags := number(true, 0)
	it.present, it.version, it.slot = flags != 0, number(true, 0), wire.Slot(number(true, 0))
	if err == nil {
		err = readBytes(in, &it.value, wire.CommandBytesMax)
	}
	it.row = number(h.numbersRows(), it.row)
	it.deadline = number(h.numbersRows() && flags&flagDeadline != 0, 0)
	if err != nil {
		return noEOF(err)
	}
	if flags != uint64(it.flags()) || !it.present && len(it.value) != 0 || it.version == 0 || it.slot > h.slot ||
		it.row >= h.nextRow {
		return fmt.Errorf("%w: the key in row %d", ErrMalformed, it.row)
	}
	return nil
}

// readBytes reads a uvarint-prefixed byte string of at most limit bytes into *buf.
func readBytes(in *bufio.Reader, buf *[]byte, limit uint64) error {
	n, err := binary.ReadUvarint(in)
	if err != nil {
		return err
	}
	if n > limit {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, n, limit)
	}
	*buf = slices.Grow((*buf)[:0], int(n))[:n]
	_, err = io.ReadFull(in, *buf)
	return err
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// atEnd checks that in has no more bytes. Reading to the end also makes a snapshot file's reader verify its last
// checksum.
func atEnd(in *bufio.Reader) error {
	switch _, err := in.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%w: bytes after the last row of the snapshot", ErrMalformed)
	case errors.Is(err, io.EOF):
		return nil
	default:
		return err
	}
}

// Restore implements engine.StateMachine. It replaces the state only if the entire snapshot is valid.
func (m *Null) Restore(src io.Reader) error {
	in := bufio.NewReaderSize(src, flushBytes)
	head, err := readHead(in, nullMagic)
	if err != nil {
		return err
	}
	next := NewNull()
	for i := range head.rows {
		var p [sessionRowBytes]byte
		if _, err := io.ReadFull(in, p[:]); err != nil {
			return fmt.Errorf("kv: snapshot's row %d of %d: %w", i, head.rows, noEOF(err))
		}
		r := SessionRow{wire.SessionID(le.Uint64(p[:])), le.Uint64(p[8:]), le.Uint64(p[16:]),
			wire.Slot(le.Uint64(p[24:]))}
		if _, ok := next.index[r.Session]; ok || r.Count == 0 || r.Slot > head.slot || i >= math.MaxUint32 {
			return fmt.Errorf("%w: snapshot's session %d", ErrMalformed, r.Session)
		}
		j, at := next.rows.grow()
		*at = r
		next.index[r.Session] = uint32(j)
	}
	if err := atEnd(in); err != nil {
		return err
	}
	next.hash, next.slot, next.commands = head.hash, head.slot, head.commands
	*m = *next
	return nil
}
