package kv

import (
	"bytes"
	"hash/maphash"

	"github.com/paxbench/paxbench/internal/huge"
)

// index finds the record of a key. It has no keys of its own, so a lookup waits for memory twice: for the entry and for the
// record. Go's map also grows in steps, but nobody can fetch the memory of its next lookups ahead of them, which with millions
// of keys doubles the time of a command.
//
// The index grows by one part at a time: extendible hashing (Fagin and others, 1979). The upper bits of a hash choose the part,
// the lower ones the place in it, with linear probing. Entries are never removed.
type index struct {
	parts []door       // by the upper bits of a hash; a part with fewer bits than others stands here several times in a row
	shift uint8        // 32 less the number of these bits
	grown uint32       // how often entries have moved
	old   []entry      // what grow reads while it splits a part
	seed  maphash.Seed // of the process: nothing visible depends on the order of entries
}

// door leads to a part. It repeats the part's entries, so that a lookup does not wait for the part's memory too.
type door struct {
	entries []entry
	part    *part
}

type part struct {
	entries []entry // a power of two
	room    int     // how many more it takes before it grows
	bits    uint8   // how many upper bits the hashes in here have in common
}

// entry is a key's. Without a record it is free.
type entry struct {
	hash uint32
	row  uint32
	at   ref
}

const (
	// rowsMax is how many rows there can be. It is part of the replicated state's meaning.
	rowsMax = 1<<32 - 2

	partMin = 16      // entries of the first part
	partMax = 1 << 13 // a part of so many is split: 128 KiB, copied in some tens of microseconds
	bitsMax = 18      // a part with so many bits is doubled instead, so that equal hashes can't grow the index for ever
)

func newIndex() index {
	first := &part{entries: make([]entry, partMin), room: partMin * 3 / 4}
	return index{parts: []door{{first.entries, first}}, shift: 32, seed: maphash.MakeSeed()}
}

func (x *index) hash(key []byte) uint32 { return uint32(maphash.Bytes(x.seed, key) >> 32) }

func (x *index) door(hash uint32) *door { return &x.parts[uint64(hash)>>(x.shift&63)] }

// home is where the entry of a hash is looked for first.
func (x *index) home(hash uint32) *entry {
	entries := x.door(hash).entries
	return &entries[int(hash)&(len(entries)-1)]
}

// first is the first entry that has this hash or is free.
func (x *index) first(hash uint32) *entry {
	entries := x.door(hash).entries
	for at := int(hash); ; at++ {
		if e := &entries[at&(len(entries)-1)]; e.hash == hash || e.at == 0 {
			return e
		}
	}
}

// find is the entry of a key, or nil. It is valid until the index grows.
func (x *index) find(m *records, key []byte, hash uint32) *entry {
	entries := x.door(hash).entries
	for at := int(hash); ; at++ {
		e := &entries[at&(len(entries)-1)]
		if e.at == 0 {
			return nil
		}
		if e.hash == hash && bytes.Equal(m.record(e.at).key(), key) {
			return e
		}
	}
}

// add adds an entry. The caller knows that its key is not there.
func (x *index) add(e entry) {
	p := x.door(e.hash).part
	for p.room <= 0 {
		x.grow(p, e.hash)
		p = x.door(e.hash).part
	}
	p.put(e)
}

func (p *part) put(e entry) {
	at := int(e.hash)
	for p.entries[at&(len(p.entries)-1)].at != 0 {
		at++
	}
	p.entries[at&(len(p.entries)-1)] = e
	p.room--
}

// grow makes room in the part p of a hash: it doubles a small part and splits a large one.
func (x *index) grow(p *part, hash uint32) {
	x.grown++
	if len(p.entries) < partMax || p.bits == bitsMax {
		old := p.entries
		p.entries = make([]entry, 2*len(old))
		p.room = len(p.entries) * 3 / 4
		for _, e := range old {
			if e.at != 0 {
				p.put(e)
			}
		}
		x.door(hash).entries = p.entries // its only door: it is the first part, or has all bits
		return
	}
	if 32-p.bits == x.shift {
		twice := make([]door, 0, 2*len(x.parts))
		for _, q := range x.parts {
			twice = append(twice, q, q)
		}
		x.parts = twice
		x.shift--
	}
	n := 1 << (32 - p.bits - x.shift) // times that p stands among the parts
	first := int(hash>>x.shift) &^ (n - 1)
	p.bits++
	halves := [2]*part{p, {entries: huge.Make[entry](len(p.entries)), bits: p.bits}}
	for i := range n / 2 {
		x.parts[first+n/2+i] = door{halves[1].entries, halves[1]}
	}
	x.old = append(x.old[:0], p.entries...)
	clear(p.entries)
	for i, half := range halves {
		// Hashes are spread evenly. With one limit for all, every part would be full at the same time.
		half.room = len(p.entries)/2 + int(hash>>(11*i))%(len(p.entries)/4)
	}
	for _, e := range x.old {
		if e.at != 0 {
			halves[e.hash>>(32-p.bits)&1].put(e)
		}
	}
}
