package kv

import (
	"bytes"
	"hash/maphash"

	"github.com/paxbench/paxbench/internal/machine"
)

// index is a hash table from keys to records. It does not store the keys, so a lookup causes two cache misses, one for
// the entry and one for the record. A Go map would also grow incrementally, but its lookups cannot be prefetched, which
// doubles the time per command with millions of keys.
//
// The index grows one part at a time, using extendible hashing (Fagin et al., 1979). The upper bits of a hash select
// the part, and the lower bits select the position within the part, with linear probing. Only filter removes entries.
type index struct {
	// parts is the directory, indexed by the upper bits of a hash. A part that uses fewer bits than the directory fills
	// several consecutive elements.
	parts []partRef
	shift uint8        // 32 minus the number of bits that index parts
	grown uint32       // incremented whenever entries move
	old   []entry      // scratch copy of the part that grow is splitting
	seed  maphash.Seed // random, which is safe because no result depends on the order of entries
}

// partRef is an element of the directory. It duplicates the part's entries slice to save lookups a cache miss.
type partRef struct {
	entries []entry
	part    *part
}

type part struct {
	entries []entry // the length is a power of two
	space   int     // number of entries that can be added before the part must grow
	bits    uint8   // number of upper bits shared by all hashes in this part
}

// entry maps a key's hash to its record. The entry is free if at is 0.
type entry struct {
	hash uint32
	row  uint32 // the position in records
	at   ref
}

const (
	// rowsMax is the maximum number of keys. It affects the results of commands, so it must be the same on all
	// replicas.
	rowsMax = 1<<32 - 2

	partMin = 16 // initial number of entries
	// partMax is the number of entries at which a part is split instead of doubled. Copying these 128 KiB takes some
	// tens of microseconds.
	partMax = 1 << 13
	// bitsMax is the number of bits at which a part is doubled instead of split, so that equal hashes cannot grow the
	// directory forever.
	bitsMax = 18
)

func newIndex() index {
	first := &part{entries: make([]entry, partMin), space: partMin * 3 / 4}
	return index{parts: []partRef{{first.entries, first}}, shift: 32, seed: maphash.MakeSeed()}
}

func (x *index) hash(key []byte) uint32 { return uint32(maphash.Bytes(x.seed, key) >> 32) }

func (x *index) partOf(hash uint32) *partRef { return &x.parts[uint64(hash)>>(x.shift&63)] }

// home returns the entry at which probing for hash starts.
func (x *index) home(hash uint32) *entry {
	entries := x.partOf(hash).entries
	return &entries[int(hash)&(len(entries)-1)]
}

// first returns the first entry in probe order that has this hash or is free.
func (x *index) first(hash uint32) *entry {
	entries := x.partOf(hash).entries
	for at := int(hash); ; at++ {
		if e := &entries[at&(len(entries)-1)]; e.hash == hash || e.at == 0 {
			return e
		}
	}
}

// find returns the entry of key, or nil if there is none. The pointer is valid until the index grows.
func (x *index) find(m *records, key []byte, hash uint32) *entry {
	entries := x.partOf(hash).entries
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

// add inserts an entry whose key is not in the index yet.
func (x *index) add(e entry) {
	p := x.partOf(e.hash).part
	for p.space <= 0 {
		x.grow(p, e.hash)
		p = x.partOf(e.hash).part
	}
	p.put(e)
}

func (p *part) put(e entry) {
	at := int(e.hash)
	for p.entries[at&(len(p.entries)-1)].at != 0 {
		at++
	}
	p.entries[at&(len(p.entries)-1)] = e
	p.space--
}

// filter removes the entries for which keep returns false. keep may change an entry's record.
func (x *index) filter(keep func(*entry) bool) {
	x.grown++
	for i, ref := range x.parts {
		if i == 0 || ref.part != x.parts[i-1].part {
			x.filterPart(ref.part, keep)
		}
	}
}

func (x *index) filterPart(p *part, keep func(*entry) bool) {
	x.old = x.old[:0]
	removed := 0
	for i := range p.entries {
		switch e := &p.entries[i]; {
		case e.at == 0:
		case keep(e):
			x.old = append(x.old, *e)
		default:
			removed++
		}
	}
	if removed == 0 {
		return
	}
	clear(p.entries) // a gap would end the probing for the entries behind it
	p.space += removed + len(x.old)
	for _, e := range x.old {
		p.put(e)
	}
}

// grow makes space in p, the part that holds hash. It doubles a small part and splits a large one.
func (x *index) grow(p *part, hash uint32) {
	x.grown++
	if len(p.entries) < partMax || p.bits == bitsMax {
		old := p.entries
		p.entries = make([]entry, 2*len(old))
		p.space = len(p.entries) * 3 / 4
		for _, e := range old {
			if e.at != 0 {
				p.put(e)
			}
		}
		x.partOf(hash).entries = p.entries // a part that is doubled appears only once in the directory
		return
	}
	if 32-p.bits == x.shift {
		twice := make([]partRef, 0, 2*len(x.parts))
		for _, q := range x.parts {
			twice = append(twice, q, q)
		}
		x.parts = twice
		x.shift--
	}
	n := 1 << (32 - p.bits - x.shift) // number of directory elements that refer to p
	first := int(hash>>x.shift) &^ (n - 1)
	p.bits++
	halves := [2]*part{p, {entries: machine.MakeHuge[entry](len(p.entries)), bits: p.bits}}
	for i := range n / 2 {
		x.parts[first+n/2+i] = partRef{halves[1].entries, halves[1]}
	}
	x.old = append(x.old[:0], p.entries...)
	clear(p.entries)
	for i, half := range halves {
		// Vary the fill limit. Hashes are evenly distributed, so with a common limit all parts would split at the same
		// time.
		half.space = len(p.entries)/2 + int(hash>>(11*i))%(len(p.entries)/4)
	}
	for _, e := range x.old {
		if e.at != 0 {
			halves[e.hash>>(32-p.bits)&1].put(e)
		}
	}
}
