package kv

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// A snapshot consists of a header followed by all rows in order, with no trailer:
//
//	header    magic 8 bytes | hash u64 | slot u64 | commands u64 | rows u64
//	KV row    uvarint key length | key | present u8 | uvarint version, slot | uvarint length | value
//	Null row  session u64 | count u64 | sum u64 | slot u64
const (
	kvMagic   = "PAXKV001"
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
	v := m.records.freeze()
	return &frozen{
		head:    snapHead{m.hash, m.slot, m.commands, uint64(m.records.len())},
		magic:   kvMagic,
		begin:   v.copyRefs,
		append:  func(dst []byte, i int) []byte { return appendSnapRow(dst, v.at(i)) },
		release: v.release,
	}, nil
}

// Snapshot implements engine.StateMachine.
func (m *Null) Snapshot() (engine.Snapshot, error) {
	v := m.rows.freeze()
	return &frozen{
		head:    snapHead{m.hash, m.slot, m.commands, uint64(v.rows)},
		magic:   nullMagic,
		begin:   func() {},
		append:  func(dst []byte, i int) []byte { return appendSnapSession(dst, v.at(i)) },
		release: v.release,
	}, nil
}

// frozen implements engine.Snapshot for both state machines.
type frozen struct {
	head    snapHead
	magic   string
	begin   func()                         // called before the first append
	append  func(dst []byte, i int) []byte // appends the encoding of row i
	release func()
}

// flushBytes is the buffer size for reading and writing snapshots.
const flushBytes = 64 << 10

// WriteTo implements engine.Snapshot.
func (f *frozen) WriteTo(w io.Writer) (n int64, err error) {
	const rowBytes = 64 // an estimate, used to size the buffer
	f.begin()
	rows := int(f.head.rows)
	buf := f.head.append(make([]byte, 0, min(snapHeadSize+rowBytes*rows, flushBytes+4096)), f.magic)
	for i := 0; i <= rows; i++ {
		if i < rows {
			buf = f.append(buf, i)
			if len(buf) < flushBytes {
				continue
			}
		}
		k, err := w.Write(buf)
		n += int64(k)
		if err != nil {
			return n, err
		}
		buf = buf[:0]
	}
	return n, nil
}

// Release implements engine.Snapshot.
func (f *frozen) Release() { f.release() }

func appendSnapRow(dst []byte, r record) []byte {
	dst = binary.AppendUvarint(dst, uint64(r.keyLen()))
	dst = append(dst, r.key()...)
	present := byte(0)
	if r.present() {
		present = 1
	}
	dst = append(dst, present)
	dst = binary.AppendUvarint(dst, r.version())
	dst = binary.AppendUvarint(dst, uint64(r.slot()))
	dst = binary.AppendUvarint(dst, uint64(len(r.value())))
	return append(dst, r.value()...)
}

func appendSnapSession(dst []byte, r *SessionRow) []byte {
	dst = le.AppendUint64(dst, uint64(r.Session))
	dst = le.AppendUint64(dst, r.Count)
	dst = le.AppendUint64(dst, r.Sum)
	return le.AppendUint64(dst, uint64(r.Slot))
}

// Restore implements engine.StateMachine. It reads src to the end, and replaces the state only if the entire snapshot
// is valid. Open snapshots of the old state remain valid.
func (m *KV) Restore(src io.Reader) error {
	in := bufio.NewReaderSize(src, flushBytes)
	head, err := readHead(in, kvMagic)
	if err != nil {
		return err
	}
	next, row := New(), new(snapRow)
	for i := range head.rows {
		if err := next.restoreRow(in, head.slot, row); err != nil {
			return fmt.Errorf("kv: snapshot's row %d of %d: %w", i, head.rows, err)
		}
	}
	if err := atEnd(in); err != nil {
		return err
	}
	next.hash, next.slot, next.commands = head.hash, head.slot, head.commands
	*m = *next
	return nil
}

// restoreRow reads one row into row, and adds it to the state.
func (m *KV) restoreRow(in *bufio.Reader, last wire.Slot, row *snapRow) error {
	if err := row.read(in, last); err != nil {
		return err
	}
	hash := m.index.hash(row.key)
	if m.index.find(&m.records, row.key, hash) != nil || uint64(m.records.len()) >= rowsMax {
		return fmt.Errorf("%w: key %q twice", ErrMalformed, row.key)
	}
	m.add(row.key, hash, len(row.value)).set(row.version, row.slot, row.present, row.value)
	return nil
}

// snapRow is a decoded KV row of a snapshot.
type snapRow struct {
	key, value []byte
	present    bool
	version    uint64
	slot       wire.Slot
}

// read reads the next row of a snapshot whose last slot is last, reusing r's buffers. It checks the lengths against the
// key and command limits first, so a corrupt length cannot cause a huge allocation.
func (r *snapRow) read(in *bufio.Reader, last wire.Slot) error {
	if _, err := readBytes(in, &r.key, KeyBytesMax); err != nil {
		return err
	}
	present, err := in.ReadByte()
	if err != nil {
		return noEOF(err)
	}
	version, verr := binary.ReadUvarint(in)
	slot, serr := binary.ReadUvarint(in)
	if err := errors.Join(verr, serr); err != nil {
		return noEOF(err)
	}
	if _, err := readBytes(in, &r.value, wire.CommandBytesMax); err != nil {
		return err
	}
	if present > 1 || present == 0 && len(r.value) != 0 || version == 0 || wire.Slot(slot) > last {
		return fmt.Errorf("%w: key %q", ErrMalformed, r.key)
	}
	r.present, r.version, r.slot = present == 1, version, wire.Slot(slot)
	return nil
}

// readBytes reads a uvarint-prefixed byte string of at most limit bytes into *buf.
func readBytes(in *bufio.Reader, buf *[]byte, limit uint64) ([]byte, error) {
	n, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, noEOF(err)
	}
	if n > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, n, limit)
	}
	*buf = slices.Grow((*buf)[:0], int(n))[:n]
	_, err = io.ReadFull(in, *buf)
	return *buf, noEOF(err)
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

// Restore implements engine.StateMachine, with the same guarantees as KV.Restore.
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
