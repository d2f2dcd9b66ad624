package wire

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// replacedBy returns the configuration after m whose only member is n, as decoded from its encoding.
func replacedBy(t rapid.TB, m Membership, n NodeID) Membership {
	next := Membership{Slot: m.Slot + 1, From: m.From + 1, Last: max(m.Last, n), Members: []Member{{Node: n}},
		Unused: m.UnusedAfter(n)}
	got, _, err := ParseMembership(append(AppendMembership(nil, &next), "what follows"...))
	if err != nil || !reflect.DeepEqual(got, next) {
		t.Fatalf("%v is decoded as %v: %v", next, got, err)
	}
	return got
}

// A used ID that looks unused would let a removed node return, and the opposite would lock out a new node.
func TestUsedIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids := rapid.Permutation([]NodeID{1, 2, 3, 4, 5, 9, 100, math.MaxUint32 - 1, math.MaxUint32}).Draw(t, "ids")
		initial := rapid.IntRange(1, 4).Draw(t, "initial")
		m := Membership{From: 1, Last: slices.Max(ids[:initial])}
		for _, id := range slices.Sorted(slices.Values(ids[:initial])) {
			m.Members = append(m.Members, Member{Node: id})
		}
		for used := initial; used < len(ids); used++ {
			for i, id := range ids {
				if m.Used(id) != (i < used) || m.Removes(id) != (i < used && !m.Has(id)) {
					t.Fatalf("after %v, %v is wrong about node %d", ids[:used], m, id)
				}
			}
			m = replacedBy(t, m, ids[used])
		}
	})
}

// Scattered IDs must not outgrow the encoding, and must cost only the narrowest ranges.
func TestUnusedIDsAreBounded(t *testing.T) {
	m := Membership{From: 1, Last: 1000, Members: []Member{{Node: 1000}}}
	for range 2 * unusedMax {
		m = replacedBy(t, m, m.Last+2)
	}
	if len(m.Unused) != unusedMax || m.Used(7) || m.Used(m.Last-1) || !m.Used(1001) || !m.Used(m.Last-2) {
		t.Fatal(m)
	}
	m.Members = nil
	for range NodesMax - 4 {
		m.Last++
		m.Members = append(m.Members, Member{m.Last, strings.Repeat("a", AddrBytesMax)})
	}
	if n := len(AppendMembership(nil, &m)); n > MembershipBytesMax {
		t.Errorf("the largest membership has %d bytes", n)
	}
}

// A malformed list of unused IDs must be refused, because it could offer a member's ID to a new node.
func TestMalformedUnusedIDs(t *testing.T) {
	head := AppendMembership(nil, &Membership{Last: 999, Members: []Member{{Node: 4}}, ReadReplicas: []Member{{Node: 6}}})
	head[28] |= unusedFlag
	var many []IDRange
	for id := range NodeID(unusedMax + 1) {
		many = append(many, IDRange{10 + 2*id, 10 + 2*id})
	}
	for _, bad := range [][]IDRange{nil, {{0, 1}}, {{2, 1}}, {{1, 2}, {2, 3}}, {{3, 5}}, {{6, 6}}, {{7, 999}}, many} {
		if m, _, err := ParseMembership(appendUnused(head, bad)); err == nil {
			t.Errorf("accepted %v", m)
		}
	}
	good := appendUnused(head, []IDRange{{1, 3}, {7, 998}})
	for n := range len(good) + 1 {
		if _, _, err := ParseMembership(good[:n:n]); (err == nil) != (n == len(good)) {
			t.Errorf("%d of %d bytes: %v", n, len(good), err)
		}
	}
}
