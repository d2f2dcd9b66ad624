package wire

import (
	"cmp"
	"fmt"
	"slices"
)

// This file tracks which node IDs a group has used. No ID is used twice, because a removed node's messages and data
// directory may still exist.

// IDRange holds the node IDs from First to Last, inclusive.
type IDRange struct {
	First NodeID `json:"first"`
	Last  NodeID `json:"last"`
}

func (r IDRange) has(n NodeID) bool { return r.First <= n && n <= r.Last }

const (
	// unusedMax limits the length of Membership.Unused. That many ranges and NodesMax-4 nodes, the most that a change may
	// produce, fit into MembershipBytesMax.
	unusedMax = 128
	// unusedFlag is set in the encoded number of members if ranges of unused IDs follow the nodes.
	unusedFlag  = 0x80
	idRangeSize = 8
)

// initial reports whether m is a group's first configuration, and lists its members.
func (m *Membership) initial() bool { return m.Slot == 0 && m.From != 0 && m.Has(m.Last) }

// Used reports whether ID n belongs to a node of m, or may have belonged to a node of an earlier configuration.
func (m *Membership) Used(n NodeID) bool {
	if m.initial() {
		return m.Has(n) || m.HasReadReplica(n)
	}
	return n <= m.Last && !slices.ContainsFunc(m.Unused, func(r IDRange) bool { return r.has(n) })
}

// UnusedAfter returns the Unused field of the configuration that follows m and adds node n, which is 0 if it adds none.
// If the ranges would be too many, it leaves out the narrowest, whose IDs then count as used.
func (m *Membership) UnusedAfter(n NodeID) []IDRange {
	unused := slices.Clone(m.Unused)
	if m.initial() {
		unused = []IDRange{{1, m.Last}}
		for _, member := range m.All() {
			unused = withoutID(unused, member.Node)
		}
	}
	if n > m.Last {
		unused = append(unused, IDRange{m.Last + 1, n})
	}
	unused = withoutID(unused, n)
	if len(unused) > unusedMax {
		narrowest := slices.MinFunc(unused, func(a, b IDRange) int { return cmp.Compare(a.Last-a.First, b.Last-b.First) })
		unused = slices.DeleteFunc(unused, func(r IDRange) bool { return r == narrowest })
	}
	return unused
}

func withoutID(ranges []IDRange, n NodeID) (rest []IDRange) {
	for _, r := range ranges {
		if !r.has(n) {
			rest = append(rest, r)
			continue
		}
		if r.First < n {
			rest = append(rest, IDRange{r.First, n - 1})
		}
		if n < r.Last {
			rest = append(rest, IDRange{n + 1, r.Last})
		}
	}
	return rest
}

func appendUnused(dst []byte, ranges []IDRange) []byte {
	dst = append(dst, byte(len(ranges)))
	for _, r := range ranges {
		dst = le.AppendUint32(le.AppendUint32(dst, uint32(r.First)), uint32(r.Last))
	}
	return dst
}

func parseIDRange(p []byte) IDRange { return IDRange{NodeID(le.Uint32(p)), NodeID(le.Uint32(p[4:]))} }

// checkUnused verifies the result of appendUnused at the start of p, and returns its length. The ranges must lie below
// last, and hold none of the nodes.
func checkUnused(p []byte, last NodeID, nodes []NodeID) (n int, err error) {
	if len(p) == 0 || p[0] == 0 || p[0] > unusedMax || len(p) < 1+int(p[0])*idRangeSize {
		return 0, fmt.Errorf("%w: the list of unused ids is empty, too long or cut short", ErrFormat)
	}
	n = 1
	var previous IDRange
	for range p[0] {
		r := parseIDRange(p[n:])
		if r.First <= previous.Last || r.Last < r.First || r.Last >= last || slices.ContainsFunc(nodes, r.has) {
			return 0, fmt.Errorf("%w: the unused ids %d to %d are out of order or include a used one", ErrFormat, r.First,
				r.Last)
		}
		previous = r
		n += idRangeSize
	}
	return n, nil
}
