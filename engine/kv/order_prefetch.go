package kv

import "bytes"

// In a large store, most steps of a search in the order miss the cache three times: for the position, for its row and for
// its record. Each load depends on the one before. Searching for several keys in lockstep lets their misses overlap.

// searchBatch is the number of keys that are searched for at a time.
const searchBatch = 32

// search is the range that remains of one binary search.
type search struct {
	key       []byte
	leaf      []uint32 // nil while the search is among the leaves
	low, high int
	pos       uint32 // the position in the middle of the range
}

// prefetch loads what o.seek will read for the keys at up to searchBatch positions. It changes nothing.
func (o *order) prefetch(m *records, positions []int) {
	if len(o.leaves) == 0 || len(positions) == 0 {
		return
	}
	var buffer [searchBatch]search
	all := buffer[:len(positions)]
	for i, pos := range positions {
		all[i] = search{key: m.at(pos).key(), high: len(o.leaves) - 1}
	}
	for len(all) > 0 {
		all = o.middles(all)
		for i := range all {
			prefetch(m.rows.at(int(all[i].pos)))
		}
		for i := range all {
			prefetch(&m.at(int(all[i].pos))[0])
		}
		for i := range all {
			s := &all[i]
			middle := (s.low + s.high) / 2
			if bytes.Compare(m.at(int(s.pos)).key(), s.key) < 0 {
				s.low = middle + 1
			} else {
				s.high = middle
			}
		}
	}
}

// middles sets the next position of each search, and returns the searches that have not ended.
func (o *order) middles(all []search) []search {
	open := all[:0]
	for _, s := range all {
		if s.low == s.high && s.leaf == nil {
			s.leaf = o.leaves[s.low]
			s.low = 0
			s.high = len(s.leaf)
		}
		middle := (s.low + s.high) / 2
		switch {
		case s.low == s.high:
			continue
		case s.leaf == nil:
			s.pos = o.leaves[middle][len(o.leaves[middle])-1]
		default:
			s.pos = s.leaf[middle]
		}
		open = append(open, s)
	}
	return open
}
