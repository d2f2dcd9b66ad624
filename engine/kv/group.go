package kv

import "github.com/paxbench/paxbench/wire"

// GroupOf returns the group that holds key in a cluster with the given number of groups. It computes 1 + FNV-1a(key) %
// groups, using the 64-bit hash.
//
// This mapping determines where existing data is stored, so it will never change. A multi can access only the keys of
// its own group.
func GroupOf(key []byte, groups int) wire.GroupID {
	if groups <= 1 {
		return 1
	}
	h := uint64(14695981039346656037)
	for _, b := range key {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return wire.GroupID(1 + h%uint64(groups))
}
