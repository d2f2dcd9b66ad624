package diskkv

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/kv/internal/tables"
	"github.com/paxbench/paxbench/wire"
)

const (
	sortBytes = 4 << 20 // the memory for sorting records by the places of their bodies
	spanBytes = 1 << 20 // the most that one read takes, unless a single body is longer

	// gapBytes is the most garbage that a read includes to reach the next body. A cloud disk transfers about that much in
	// the time that it allows for one request.
	gapBytes = 32 << 10

	// One in unsortedEvery bodies is read at once. The scan of a large store would otherwise yield nothing for minutes, so
	// it would seem to hang, and could not be stopped.
	unsortedEvery = 1024
)

// WithBodies implements tables.View.
func (r reader) WithBodies(entries iter.Seq2[[]byte, []byte], fn func(key, value, body []byte) bool) error {
	const memory = sortBytes + 2*spanBytes
	used := &r.of.files.memory.budget.Used
	used.Add(memory)
	defer used.Add(-memory)
	b := bodyReader{reader: r, fn: fn, sorter: sorter{limit: sortBytes}}
	return b.run(entries)
}

// placed is a record in a form that sorts by the place of its body. The checksum covers its time in the sorter's file.
//
//	file number u64 | offset u64 | length of the key u32 | key | tables.Large | CRC32C u32, all big endian
type placed []byte

const (
	placedKeyAt = 20
	sumBytes    = 4
)

var be = binary.BigEndian

func (p placed) set(file uint64, offset int64, key []byte, l tables.Large) placed {
	p = be.AppendUint64(p[:0], file)
	p = be.AppendUint64(p, uint64(offset))
	p = be.AppendUint32(p, uint32(len(key)))
	p = append(append(p, key...), l...)
	return be.AppendUint32(p, crc32.Checksum(p, wire.Castagnoli))
}

func (p placed) intact() bool {
	n := len(p) - sumBytes
	return n > placedKeyAt && crc32.Checksum(p[:n], wire.Castagnoli) == be.Uint32(p[n:])
}

func (p placed) file() uint64 { return be.Uint64(p) }
func (p placed) start() int64 { return int64(be.Uint64(p[8:])) }
func (p placed) end() int64   { return p.start() + int64(p.large().BodyLen()) }
func (p placed) key() []byte  { return p[placedKeyAt:][:be.Uint32(p[16:])] }
func (p placed) large() tables.Large {
	return tables.Large(p[placedKeyAt+len(p.key()) : len(p)-sumBytes])
}

// bodyReader reads many bodies in the order of the value files. In the order of their keys, each would take a request to
// the disk, because every commit scatters them further.
type bodyReader struct {
	reader
	fn     func(key, value, body []byte) bool
	sorter sorter
	taken  uint64 // calls of take
	done   bool   // fn has returned false, or err is set
	err    error

	span    []placed // neighbors whose bodies the next read takes
	records []byte   // holds span
	bodies  []byte   // buffer
}

func (b *bodyReader) run(entries iter.Seq2[[]byte, []byte]) error {
	defer b.sorter.close()
	var record placed
	for key, value := range entries {
		if !tables.IsLocation(value) {
			b.done = !b.fn(key, value, nil)
		} else if f, offset, err := b.of.values.locate(value); err != nil {
			b.fail(err)
		} else {
			record = record.set(f.number, offset, key, value)
			b.take(record)
		}
		if b.done {
			return b.err
		}
	}
	if len(b.sorter.runs) == 0 {
		b.sorter.drain(b.add)
	} else if len(b.sorter.starts) > 0 {
		b.makeRoom()
	}
	b.failSorting(b.sorter.merge(b.add))
	b.readSpan()
	return b.err
}

// take handles a record of the scan.
func (b *bodyReader) take(record placed) {
	b.taken++
	if b.taken%unsortedEvery == 0 {
		b.add(record)
		b.readSpan()
	} else if full := b.sorter.add(record); full {
		b.makeRoom()
	}
}

// makeRoom empties the sorter's memory. If it cannot spill, the bodies are read now, which takes more requests.
func (b *bodyReader) makeRoom() {
	spacious := b.sorter.size+int64(len(b.sorter.data)) <= b.spillMax
	if !spacious || b.sorter.spill(b.of.path) != nil {
		b.sorter.drain(b.add)
	}
}

// add adds a record to the span, and reports whether to continue.
func (b *bodyReader) add(record []byte) bool {
	if !placed(record).intact() {
		b.failSorting(errors.New("a temporary file is damaged"))
		return false
	}
	if len(b.span) > 0 && !b.extendsSpan(record) {
		b.readSpan()
	}
	b.records = append(b.records, record...)
	b.span = append(b.span, b.records[len(b.records)-len(record):])
	return !b.done
}

func (b *bodyReader) extendsSpan(p placed) bool {
	last := b.span[len(b.span)-1]
	gap := p.start() - last.end()
	near := p.file() == last.file() && 0 <= gap && gap <= gapBytes
	return near && p.end()-b.span[0].start() <= spanBytes && len(b.records) < spanBytes/2
}

// readSpan reads the span's bodies with one request, and passes them on.
func (b *bodyReader) readSpan() {
	span := b.span
	b.span = b.span[:0]
	b.records = b.records[:0]
	if len(span) == 0 || b.done {
		return
	}
	f, start, err := b.of.values.locate(span[0].large())
	if err == nil {
		size := int(span[len(span)-1].end() - start)
		b.bodies = slices.Grow(b.bodies[:0], size)[:size]
		b.call(func() { err = f.readAt(b.bodies, start) })
	}
	for i := 0; i < len(span) && err == nil && !b.done; i++ {
		p := span[i]
		body := b.bodies[p.start()-start : p.end()-start]
		if err = f.verify(body, p.large(), p.start()); err == nil {
			b.done = !b.fn(p.key(), p.large(), body)
		}
	}
	if err != nil {
		b.fail(err)
	}
}

// fail ends the reading because of an error of the store.
func (b *bodyReader) fail(err error) {
	b.err = cmp.Or(b.err, failed(b.of.files.reportRead(err)))
	b.done = true
}

// failSorting ends the reading if err is set. The store itself is intact, so the error does not stop the node.
func (b *bodyReader) failSorting(err error) {
	if err != nil {
		b.err = cmp.Or(b.err, fmt.Errorf("diskkv: cannot sort the records of %s: %w", b.of.path, err))
		b.done = true
	}
}
