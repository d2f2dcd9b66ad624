package kv

import (
	"iter"
	"slices"
	"sort"
)

// order is a sorted list of record positions, which takes 4 to 8 bytes for each. Its methods take a function that
// reports whether the record at a position comes before the place in question.
type order struct {
	leaves [][]uint32 // none is empty, and each is sorted and precedes the next
}

const orderLeafMax = 512

// seek returns the place of the first position that does not come before. There must be at least one leaf.
func (o *order) seek(before func(pos uint32) bool) (leaf, at int) {
	leaf = o.seekLeaf(before)
	list := o.leaves[leaf]
	return leaf, sort.Search(len(list), func(j int) bool { return !before(list[j]) })
}

func (o *order) seekLeaf(before func(pos uint32) bool) int {
	return sort.Search(len(o.leaves)-1, func(i int) bool { return !before(o.leaves[i][len(o.leaves[i])-1]) })
}

// set inserts pos if listed is true, and otherwise removes it.
func (o *order) set(pos int, listed bool, before func(uint32) bool) {
	if len(o.leaves) == 0 {
		o.leaves = append(o.leaves, []uint32{uint32(pos)})
		return
	}
	if listed {
		leaf, at := o.seek(before)
		o.insertAt(leaf, at, uint32(pos))
		return
	}
	i := o.seekLeaf(before)
	j := slices.Index(o.leaves[i], uint32(pos)) // a binary search would miss the cache at each record
	o.leaves[i] = slices.Delete(o.leaves[i], j, j+1)
	if len(o.leaves[i]) == 0 {
		o.leaves = slices.Delete(o.leaves, i, i+1)
	}
}

// insertAt inserts pos at a place that a search has found, and splits the leaf if it is then full.
func (o *order) insertAt(leaf, at int, pos uint32) {
	o.leaves[leaf] = slices.Insert(o.leaves[leaf], at, pos)
	if list := o.leaves[leaf]; len(list) == orderLeafMax {
		o.leaves[leaf] = list[:orderLeafMax/2]
		o.leaves = slices.Insert(o.leaves, leaf+1, slices.Clone(list[orderLeafMax/2:]))
	}
}

// from yields the records whose positions do not come before, in order.
func (o *order) from(m *records, before func(uint32) bool) iter.Seq[record] {
	return func(yield func(record) bool) {
		o.positions(before)(func(pos uint32) bool { return yield(m.at(int(pos))) })
	}
}

// positions yields the positions that do not come before, in order.
func (o *order) positions(before func(uint32) bool) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		if len(o.leaves) == 0 {
			return
		}
		for i, j := o.seek(before); i < len(o.leaves); i, j = i+1, 0 {
			for _, pos := range o.leaves[i][j:] {
				if !yield(pos) {
					return
				}
			}
		}
	}
}

// renumber replaces each position with its element of moved, and joins the leaves that deletions have thinned out.
func (o *order) renumber(moved []uint32) {
	var leaves [][]uint32
	for _, leaf := range o.leaves {
		for i, pos := range leaf {
			leaf[i] = moved[pos]
		}
		if last := len(leaves) - 1; last >= 0 && len(leaves[last])+len(leaf) < orderLeafMax {
			leaves[last] = append(leaves[last], leaf...)
		} else {
			leaves = append(leaves, leaf)
		}
	}
	o.leaves = leaves
}
