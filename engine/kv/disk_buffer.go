package kv

import (
	"bytes"
	"iter"
	"unsafe"
)

// buffer holds writes to the database. An empty value deletes its key.
type buffer struct {
	tables  [tableCount]bufferTable
	data    int  // bytes of keys and values
	bodies  int  // the part of data that the database stores outside its tables
	count   int  // entries
	durable bool // the database holds these writes too
	viewed  bool // a view may refer to the values, so they must not be overwritten
}

type bufferTable struct {
	index   map[string]uint32 // positions in entries
	entries bufferEntries

	// put does not maintain the order. sort adds the entries from the position sorted on.
	order  order
	sorted int
}

type bufferEntry struct{ key, value []byte }

// bufferEntries is a list that grows in chunks. Copying a single slice would stall every replica at the same command, for tens
// of milliseconds.
type bufferEntries struct {
	chunks [][]bufferEntry // all but the last are full
	len    int
}

const chunkEntries = 1024

func (l *bufferEntries) at(i uint32) *bufferEntry { return &l.chunks[i/chunkEntries][i%chunkEntries] }

// add appends an entry, and returns its position.
func (l *bufferEntries) add(key, value []byte) uint32 {
	switch {
	case l.len == 0: // the first chunk grows gradually, because most buffers stay small
		l.chunks = [][]bufferEntry{nil}
	case l.len%chunkEntries == 0:
		l.chunks = append(l.chunks, make([]bufferEntry, 0, chunkEntries))
	}
	last := &l.chunks[len(l.chunks)-1]
	*last = append(*last, bufferEntry{key, value})
	l.len++
	return uint32(l.len - 1)
}

const bufferEntryOverhead = 80

// memory returns the bytes that b needs until it is written. Keys and values count twice, because the database copies
// them, except for bodies. An eighth more covers what the allocator adds to those.
func (b *buffer) memory() int { return 2*b.data - b.bodies + b.bodies/8 + b.count*bufferEntryOverhead }

func (b *buffer) get(key []byte) (value []byte, ok bool) {
	t := &b.tables[key[0]]
	if i, ok := t.index[string(key)]; ok {
		return t.entries.at(i).value, true
	}
	return nil, false
}

// put stores copies of key and value.
func (b *buffer) put(key, value []byte) {
	b.bodies += bodyLen(value)
	t := &b.tables[key[0]]
	if i, ok := t.index[string(key)]; ok {
		e := t.entries.at(i)
		b.bodies -= bodyLen(e.value)
		if b.data -= cap(e.value); b.viewed {
			e.value = nil
		}
		e.value = append(e.value[:0], value...)
		b.data += cap(e.value)
		return
	}
	if t.index == nil {
		t.index = map[string]uint32{}
	}
	p := append(append(make([]byte, 0, len(key)+len(value)+2), key...), value...) // versions and slots grow
	// The key never changes. Sharing it saves an allocation, and a cache miss in every lookup.
	t.index[unsafe.String(&p[0], len(key))] = t.entries.add(p[:len(key)], p[len(key):])
	b.data, b.count = b.data+cap(p), b.count+1
}

// before returns a function that reports whether the entry at a position comes before key.
func (t *bufferTable) before(key []byte) func(uint32) bool {
	return func(i uint32) bool { return bytes.Compare(t.entries.at(i).key, key) < 0 }
}

// sort adds the new entries to the order.
func (t *bufferTable) sort() {
	for ; t.sorted < t.entries.len; t.sorted++ {
		t.order.set(t.sorted, true, t.before(t.entries.at(uint32(t.sorted)).key))
	}
}

// from yields the entries of a table from the given key on, in key order.
func (b *buffer) from(key []byte) iter.Seq2[[]byte, []byte] {
	t := &b.tables[key[0]]
	t.sort()
	return func(yield func(key, value []byte) bool) {
		t.order.positions(t.before(key))(func(i uint32) bool {
			e := t.entries.at(i)
			return yield(e.key, e.value)
		})
	}
}

// view copies as many entries of a table, from the given key on, as the page q can reach.
func (b *buffer) view(from []byte, q keyRange) (t bufferTable) {
	var leaf []uint32
	b.from(from)(func(key, value []byte) bool {
		leaf = append(leaf, t.entries.add(key, value))
		q.limit -= uint64(btoi(len(value) > 0))
		return int64(q.limit) >= 0 && bytes.HasPrefix(key[1:], q.prefix)
	})
	b.viewed, t.order.leaves, t.sorted = true, [][]uint32{leaf}, len(leaf)
	return t
}

// all yields every entry. It may run concurrently with get and from.
func (b *buffer) all(yield func(key, value []byte) bool) {
	for t := range b.tables {
		for _, chunk := range b.tables[t].entries.chunks {
			for _, e := range chunk {
				if !yield(e.key, e.value) {
					return
				}
			}
		}
	}
}

// sortedRun holds writes whose keys ascend, which the database can store without sorting or compacting them.
type sortedRun struct {
	data   []byte // key length u32 | value length u32 | key | value, for each write
	bodies int    // see buffer
	last   []byte // the highest key so far
	ended  bool   // a key was out of order; further tables would overlap the ordinary writes from then on
}

// add stores copies of key and value, and reports whether the order allowed that.
func (r *sortedRun) add(key, value []byte) bool {
	if r.ended = r.ended || bytes.Compare(key, r.last) <= 0; r.ended {
		return false
	}
	r.bodies += bodyLen(value)
	r.last = append(r.last[:0], key...)
	r.data = le.AppendUint32(le.AppendUint32(r.data, uint32(len(key))), uint32(len(value)))
	r.data = append(append(r.data, key...), value...)
	return true
}

func (r *sortedRun) all(yield func(key, value []byte) bool) {
	for p := r.data; len(p) > 0; {
		keyEnd := 8 + le.Uint32(p)
		end := keyEnd + le.Uint32(p[4:])
		if !yield(p[8:keyEnd], p[keyEnd:end]) {
			return
		}
		p = p[end:]
	}
}
