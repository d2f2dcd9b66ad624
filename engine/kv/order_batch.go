package kv

import (
	"bytes"
	"slices"
)

// In a large store, most steps of a search in the order miss the cache three times: for the position, for its row and
// for its record. Each load depends on the one before. Searching for several keys in lockstep overlaps their misses.

// searchBatch is the number of keys that are searched for at a time. It must not exceed orderLeafMax/2, so that a batch
// splits a leaf at most once.
const searchBatch = 32

// search is a binary search for the place of a new key, first among the leaves and then within one.
type search struct {
	key       []byte
	pos       uint32 // the position of key
	leaf      int    // the key's leaf, or -1 while the search is among the leaves
	low, high int    // the remaining range; when the search ends, both are the key's index in its leaf
	probe     uint32 // the position in the middle of the range
}

func (s *search) middle() int { return (s.low + s.high) / 2 }

// insertKeys adds up to searchBatch positions to an order of keys.
func (o *order) insertKeys(m *records, positions []int) {
	if len(positions) == 0 {
		return
	}
	if len(o.leaves) == 0 {
		o.leaves = append(o.leaves, []uint32{uint32(positions[0])})
		positions = positions[1:]
	}
	var buffer [searchBatch]search
	all := buffer[:len(positions)]
	for i, pos := range positions {
		all[i] = search{key: m.at(pos).key(), pos: uint32(pos), leaf: -1, high: len(o.leaves) - 1}
	}
	o.searchAll(m, all)

	// An insertion shifts only the places after it, so descending order keeps the remaining places valid.
	slices.SortFunc(all, func(a, b search) int { return bytes.Compare(b.key, a.key) })
	for _, s := range all {
		leaf, at := s.leaf, s.low
		if size := len(o.leaves[leaf]); at > size { // an insertion has split the leaf
			leaf++
			at -= size
		}
		o.insertAt(leaf, at, s.pos)
	}
}

// searchAll finds the places that seek would find, for up to searchBatch searches. It may reorder them.
func (o *order) searchAll(m *records, all []search) {
	var probed [searchBatch]record
	for open := o.nextProbes(all); len(open) > 0; open = o.nextProbes(open) {
		for i := range open {
			prefetch(m.rows.at(int(open[i].probe)))
		}
		for i := range open {
			probed[i] = m.at(int(open[i].probe))
			prefetch(&probed[i][0])
		}
		for i := range open {
			s := &open[i]
			if bytes.Compare(probed[i].key(), s.key) < 0 {
				s.low = s.middle() + 1
			} else {
				s.high = s.middle()
			}
		}
	}
}

// nextProbes sets the next probe of each search. It moves the ended searches to the back, and returns the others.
func (o *order) nextProbes(open []search) []search {
	for i := len(open) - 1; i >= 0; i-- {
		s := &open[i]
		if s.low == s.high && s.leaf < 0 {
			s.leaf = s.low
			s.low = 0
			s.high = len(o.leaves[s.leaf])
		}
		switch {
		case s.low == s.high:
			last := len(open) - 1
			open[i], open[last] = open[last], open[i]
			open = open[:last]
		case s.leaf < 0:
			leaf := o.leaves[s.middle()]
			s.probe = leaf[len(leaf)-1]
		default:
			s.probe = o.leaves[s.leaf][s.middle()]
		}
	}
	return open
}
