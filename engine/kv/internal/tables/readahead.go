package tables

import "sync"

// BlockBytes is the unit in which value files are written and read ahead. A block that a record refers to never changes.
const BlockBytes = 4 << 10

// ReadAhead saves a scan most of its reads of short bodies. Each commit writes its bodies in key order, so a scan merges
// sorted runs, and the rest of the block that it has just read holds the next bodies of that run. ReadAhead never reads
// a block that the body does not touch. It is not safe for concurrent use.
type ReadAhead struct {
	index map[blockID]*block
	ring  [128]block
	next  int // the element of ring to replace
	buf   [2 * BlockBytes]byte
}

type blockID struct {
	file  uint64
	start int64
}

type block struct {
	id   blockID
	from int64 // data is valid from this index on
	data [BlockBytes]byte
}

var readAheads = sync.Pool{New: func() any { return &ReadAhead{index: map[blockID]*block{}} }}

// NewReadAhead returns an empty ReadAhead for one scan.
func NewReadAhead() *ReadAhead { return readAheads.Get().(*ReadAhead) }

// Release ends the use of r.
func (r *ReadAhead) Release() {
	clear(r.index)
	r.next = 0
	readAheads.Put(r)
}

// Read fills body from an offset of the file with the given number, and calls readAt at most once. r may be nil.
func (r *ReadAhead) Read(body []byte, file uint64, offset int64, readAt func(p []byte, offset int64) error) error {
	if r == nil || len(body) > BlockBytes/2 {
		return readAt(body, offset)
	}
	end := offset + int64(len(body))
	id := blockID{file, (end - 1) / BlockBytes * BlockBytes}
	if b := r.index[id]; b != nil && offset-id.start >= b.from {
		copy(body, b.data[offset-id.start:])
		return nil
	}
	read := r.buf[:id.start+BlockBytes-offset]
	if err := readAt(read, offset); err != nil {
		return err
	}
	copy(body, read)
	b := &r.ring[r.next]
	r.next = (r.next + 1) % len(r.ring)
	if r.index[b.id] == b {
		delete(r.index, b.id)
	}
	b.id = id
	b.from = end - id.start
	copy(b.data[b.from:], read[len(body):])
	r.index[id] = b
	return nil
}
