package kv

import (
	"bytes"
	"iter"
	"slices"
	"sort"
)

// order lists row numbers in the order of their keys. Rows are only ever appended and their keys never change, so
// writes need not maintain it: a range query first adds the rows that were created since the last one. A store that
// gets no range queries pays nothing, and any other pays 4 to 8 bytes per key.
type order struct {
	rows   int        // rows 0 to rows-1 are listed
	leaves [][]uint32 // none is empty, and each is sorted and precedes the next
}

const (
	orderLeafMax = 512
	// orderStep is the most rows that one query adds, which takes tens of milliseconds. It bounds the time for which the
	// first range query on a large store holds up commands.
	orderStep = 8192
)

// extend adds up to limit of the missing rows, and reports whether all of the given number of rows are now listed.
func (o *order) extend(rows, limit int, key func(row int) []byte) bool {
	for end := o.rows + min(rows-o.rows, limit); o.rows < end; o.rows++ {
		if len(o.leaves) == 0 {
			o.leaves = append(o.leaves, []uint32{uint32(o.rows)})
			continue
		}
		i, j := o.seek(key(o.rows), key)
		leaf := slices.Insert(o.leaves[i], j, uint32(o.rows))
		o.leaves[i] = leaf
		if half := orderLeafMax / 2; len(leaf) == orderLeafMax {
			o.leaves[i] = leaf[:half]
			o.leaves = slices.Insert(o.leaves, i+1, slices.Clone(leaf[half:]))
		}
	}
	return o.rows == rows
}

// seek returns the position at which k belongs. There must be at least one leaf.
func (o *order) seek(k []byte, key func(row int) []byte) (leaf, at int) {
	leaf = sort.Search(len(o.leaves)-1, func(i int) bool { return bytes.Compare(key(int(o.leaves[i+1][0])), k) > 0 })
	rows := o.leaves[leaf]
	return leaf, sort.Search(len(rows), func(j int) bool { return bytes.Compare(key(int(rows[j])), k) >= 0 })
}

// from yields the rows whose keys are k or greater, in key order.
func (o *order) from(k []byte, key func(row int) []byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		if len(o.leaves) == 0 {
			return
		}
		for i, j := o.seek(k, key); i < len(o.leaves); i, j = i+1, 0 {
			for _, row := range o.leaves[i][j:] {
				if !yield(int(row)) {
					return
				}
			}
		}
	}
}
