package session

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/paxbench/paxbench/wire"
)

// The session table has the following little-endian layout in a snapshot. Sessions are stored least recently used
// first, because that order determines eviction.
//
//	version u32 | sessions u32 | commands u64 | time i64 (from version 3 on) | results u64 (from version 4 on)
//	session:  id u64 | acked u64 | blocks u32 | fence u64 (version 5)
//	  block:  first u64 | slot u64 | index u32 | count u32 | state u32 | length u32 | results
//
// Version 3 is written only for a table that has a time, version 4 for one that has a hash of the results, and version 5
// for one that has a fence, so that older builds can read all others.
const (
	version      = 2
	versionTime  = 3
	versionHash  = 4
	versionFence = 5
	headSize     = 16
	entrySize    = 20
	blockSize    = 32
	bufferSize   = 64 << 10
)

// ErrMalformed is returned by Decode for an invalid or truncated session table.
var ErrMalformed = errors.New("engine: malformed session table in a snapshot")

// View is a point-in-time copy of a Table. It shares the cached replies by reference counting, so creating it copies
// only a few words per block.
type View struct {
	commands uint64
	time     int64
	results  uint64
	fenced   bool // a session has a fence
	entries  []entryView
	blocks   []Block
}

type entryView struct {
	id     wire.SessionID
	acked  wire.Seq
	fence  wire.Seq
	blocks int
}

// View returns a point-in-time copy of the table. The caller must call Release on it.
func (t *Table) View() *View {
	v := &View{commands: t.Commands, time: t.Time, results: t.Results, entries: make([]entryView, 0, len(t.byID))}
	n := 0
	for e := range t.all {
		n += e.count
	}
	v.blocks = make([]Block, 0, n)
	for e := range t.all {
		v.entries = append(v.entries, entryView{e.id, e.acked, e.fence, e.count})
		v.fenced = v.fenced || e.fence != 0
		for i := range e.count {
			b := e.at(i)
			if b.state == pending {
				panic(fmt.Sprintf("BUG: session: snapshot with block %d of session %d pending", b.first, e.id))
			}
			if b.results != nil {
				b.results.Retain()
			}
			v.blocks = append(v.blocks, *b)
		}
	}
	return v
}

// Release drops the view's references to the cached replies.
func (v *View) Release() {
	for _, b := range v.blocks {
		b.results.Release()
	}
	v.blocks = nil
}

// version returns the lowest version that can hold the view.
func (v *View) version() uint32 {
	switch {
	case v.fenced:
		return versionFence
	case v.results != 0:
		return versionHash
	case v.time != 0:
		return versionTime
	}
	return version
}

// Encode writes the view to dst.
func (v *View) Encode(dst io.Writer) error {
	// Size the buffer to the table. Long replies bypass the buffer.
	size := headSize + entrySize*len(v.entries) + 2*blockSize*len(v.blocks)
	w := bufio.NewWriterSize(dst, min(size, bufferSize))
	var h [blockSize]byte
	le := binary.LittleEndian
	le.PutUint32(h[0:], v.version())
	le.PutUint32(h[4:], uint32(len(v.entries)))
	le.PutUint64(h[8:], v.commands)
	head := h[:headSize]
	if v.version() >= versionTime {
		head = le.AppendUint64(head, uint64(v.time))
	}
	if v.version() >= versionHash {
		head = le.AppendUint64(head, v.results)
	}
	w.Write(head) // bufio keeps the first error for Flush
	blocks := v.blocks
	for _, e := range v.entries {
		le.PutUint64(h[0:], uint64(e.id))
		le.PutUint64(h[8:], uint64(e.acked))
		le.PutUint32(h[16:], uint32(e.blocks))
		w.Write(h[:entrySize])
		if v.fenced {
			w.Write(le.AppendUint64(h[:0], uint64(e.fence)))
		}
		for _, b := range blocks[:e.blocks] {
			var results []byte
			if b.results != nil {
				results = b.results.Bytes()
			}
			le.PutUint64(h[0:], uint64(b.first))
			le.PutUint64(h[8:], uint64(b.slot))
			le.PutUint32(h[16:], b.index)
			le.PutUint32(h[20:], b.count)
			le.PutUint32(h[24:], uint32(b.state))
			le.PutUint32(h[28:], uint32(len(results)))
			w.Write(h[:blockSize])
			w.Write(results)
		}
		blocks = blocks[e.blocks:]
	}
	return w.Flush()
}

// Decode reads a table written by Encode and nothing beyond it. It allocates no more than the bytes read plus a
// constant. The input is validated against the default limits, and l applies to the table from then on.
func Decode(src io.Reader, l Limits) (*Table, error) {
	t := New(Limits{})
	if err := t.decode(src); err != nil {
		t.Release()
		return nil, err
	}
	t.limits = l.withDefaults()
	return t, nil
}

func (t *Table) decode(src io.Reader) error {
	var h [blockSize]byte
	le := binary.LittleEndian
	if _, err := io.ReadFull(src, h[:headSize]); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	v := le.Uint32(h[0:])
	switch v {
	case version:
	case versionTime:
		if err := binary.Read(src, le, &t.Time); err != nil || t.Time <= 0 {
			return fmt.Errorf("%w: its time is missing", ErrMalformed)
		}
	case versionHash, versionFence:
		if errors.Join(binary.Read(src, le, &t.Time), binary.Read(src, le, &t.Results)) != nil || t.Time < 0 ||
			t.Results == 0 && v == versionHash {
			return fmt.Errorf("%w: its time or its hash of the results is missing", ErrMalformed)
		}
	default:
		return fmt.Errorf("%w: version %d, this build reads %d to %d", ErrMalformed, v, version, versionFence)
	}
	n := le.Uint32(h[4:])
	if uint64(n) > uint64(t.limits.Sessions) {
		return fmt.Errorf("%w: %d sessions, limit %d", ErrMalformed, n, t.limits.Sessions)
	}
	t.Commands = le.Uint64(h[8:])
	for range n {
		if _, err := io.ReadFull(src, h[:entrySize]); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		id, blocks := wire.SessionID(le.Uint64(h[0:])), le.Uint32(h[16:])
		if id == 0 || t.byID[id] != nil || uint64(blocks) > uint64(t.limits.Blocks) {
			return fmt.Errorf("%w: session %d with %d blocks", ErrMalformed, id, blocks)
		}
		t.Open(id)
		e := t.byID[id]
		e.acked = wire.Seq(le.Uint64(h[8:]))
		if v == versionFence {
			if err := binary.Read(src, le, &e.fence); err != nil || e.fence != 0 && e.fence <= e.acked {
				return fmt.Errorf("%w: the fence of session %d", ErrMalformed, id)
			}
		}
		for range blocks {
			if err := t.decodeBlock(src, e, h[:]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Table) decodeBlock(src io.Reader, e *entry, h []byte) error {
	if _, err := io.ReadFull(src, h[:blockSize]); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	le := binary.LittleEndian
	b := Block{
		first: wire.Seq(le.Uint64(h[0:])), slot: wire.Slot(le.Uint64(h[8:])),
		index: le.Uint32(h[16:]), count: le.Uint32(h[20:]), state: state(h[24]),
	}
	length := int64(le.Uint32(h[28:]))
	if e.count > 0 && b.first < e.at(e.count-1).end() || b.count == 0 || b.state == pending || b.state > forgotten ||
		(b.state == kept) != (length > 0) || length > t.limits.Replies {
		return fmt.Errorf("%w: block %d of session %d", ErrMalformed, b.first, e.id)
	}
	if b.state == kept {
		b.results = wire.Get(int(length))
		if _, err := io.ReadFull(src, b.results.Extend(int(length))); err != nil {
			b.results.Release()
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		e.replyBytes += length
		t.replyBytes += length
	}
	*e.insert(e.count) = b
	return nil
}

// Digest returns a word-wise FNV-1a hash of everything that Encode writes, except Commands and Time. Replicas that
// have applied the same slots have the same digest.
func (t *Table) Digest() uint64 {
	h := 14695981039346656037 ^ t.Results
	add := func(v uint64) { h = (h ^ v) * 1099511628211 }
	for e := range t.all {
		add(uint64(e.id))
		add(uint64(e.acked))
		if e.fence != 0 { // so that the digest is otherwise that of older builds
			add(uint64(e.fence))
		}
		for i := range e.count {
			b := e.at(i)
			add(uint64(b.first))
			add(uint64(b.slot))
			add(uint64(b.index)<<32 | uint64(b.count))
			add(uint64(b.state))
			if b.results != nil {
				add(uint64(crc32.Checksum(b.results.Bytes(), wire.Castagnoli)))
			}
		}
	}
	return h
}
