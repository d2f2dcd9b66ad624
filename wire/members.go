package wire

import (
	"fmt"
	"slices"
)

// Member is a node of a group and the address at which peers and clients reach it.
type Member struct {
	Node NodeID
	Addr string // at most AddrBytesMax bytes; may be empty in tests
}

// Membership is a group's configuration. It lists the nodes whose promises and votes count from slot From until the
// next configuration takes effect (see package paxos). A membership change is proposed as the value of a slot. In that
// value, Slot and From are 0.
//
// Only Members vote and count towards a quorum. Read replicas only learn the chosen values. The encoding is:
//
//	0      8      16     24     28        29              30
//	| slot | from | base | last | members | read replicas | per node: ID u32 | length u8 | address
//
// Builds without read replica support read bytes 28 and 29 as one number, which exceeds NodesMax if there are any read
// replicas. They therefore reject such a configuration instead of miscounting votes. See recordVersionReplicas.
//
// If Unused is not empty, byte 28 has its top bit set, which older builds reject too, and the nodes are followed by:
//
//	| ranges u8 | per range: first u32 | last u32
type Membership struct {
	Slot    Slot     // slot in which this configuration was chosen, or 0 for the initial one
	From    Slot     // first slot to which this configuration applies
	Base    Slot     // the Slot field of the configuration that this one replaces
	Last    NodeID   // highest node ID so far
	Members []Member // voters in ascending ID order; empty if unknown, as on a node that just joined

	ReadReplicas []Member // non-voters in ascending ID order

	// Unused lists, in ascending order, the IDs below Last that no node has ever had. It is empty in the initial
	// configuration, which has used only its members' IDs, and below level 3.
	Unused []IDRange
}

const (
	membershipSize = 30
	memberSize     = 5

	// MembershipBytesMax is the maximum size of an encoded Membership.
	MembershipBytesMax = membershipSize + NodesMax*(memberSize+AddrBytesMax)
)

// Has reports whether node n is a voting member.
func (m *Membership) Has(n NodeID) bool { return holds(m.Members, n) }

// HasReadReplica reports whether node n is a read replica.
func (m *Membership) HasReadReplica(n NodeID) bool { return holds(m.ReadReplicas, n) }

// Removes reports whether m rules out node n: n is not listed, and its ID can never be added.
func (m *Membership) Removes(n NodeID) bool {
	return len(m.Members) > 0 && m.Used(n) && !m.Has(n) && !m.HasReadReplica(n)
}

func holds(list []Member, n NodeID) bool {
	return slices.ContainsFunc(list, func(m Member) bool { return m.Node == n })
}

// All returns the members followed by the read replicas.
func (m *Membership) All() []Member { return slices.Concat(m.Members, m.ReadReplicas) }

// AppendMembership appends the encoding of m. It panics if ParseMembership would reject the result.
func AppendMembership(dst []byte, m *Membership) []byte {
	at := len(dst)
	dst = le.AppendUint64(dst, uint64(m.Slot))
	dst = le.AppendUint64(dst, uint64(m.From))
	dst = le.AppendUint64(dst, uint64(m.Base))
	dst = le.AppendUint32(dst, uint32(m.Last))
	dst = append(dst, byte(len(m.Members)), byte(len(m.ReadReplicas)))
	for _, n := range m.All() {
		dst = append(le.AppendUint32(dst, uint32(n.Node)), byte(len(n.Addr)))
		dst = append(dst, n.Addr...)
	}
	if len(m.Unused) > 0 {
		dst[at+28] |= unusedFlag
		dst = appendUnused(dst, m.Unused)
	}
	if n, err := checkMembership(dst[at:]); err != nil || n != len(dst)-at {
		panic(fmt.Sprintf("BUG: wire: membership %+v: %v", *m, err))
	}
	return dst
}

// ParseMembership decodes the membership at the start of p and returns it with its encoded size. Its allocations are
// proportional to the length of the input.
func ParseMembership(p []byte) (m Membership, n int, err error) {
	if n, err = checkMembership(p); err != nil {
		return m, 0, err
	}
	m = Membership{Slot: Slot(le.Uint64(p)), From: Slot(le.Uint64(p[8:])), Base: Slot(le.Uint64(p[16:])),
		Last: NodeID(le.Uint32(p[24:]))}
	members := int(p[28] &^ unusedFlag)
	at := membershipSize
	for range members + int(p[29]) {
		end := at + memberSize + int(p[at+4])
		list := &m.Members
		if len(m.Members) == members {
			list = &m.ReadReplicas
		}
		*list = append(*list, Member{NodeID(le.Uint32(p[at:])), string(p[at+memberSize : end])})
		at = end
	}
	for at++; at < n; at += idRangeSize {
		m.Unused = append(m.Unused, parseIDRange(p[at:]))
	}
	return m, n, nil
}

// checkMembership verifies the membership at the start of p without allocating, and returns its length.
func checkMembership(p []byte) (n int, err error) {
	if len(p) < membershipSize {
		return 0, fmt.Errorf("%w: membership cut short", ErrFormat)
	}
	slot, from, base, last := Slot(le.Uint64(p)), Slot(le.Uint64(p[8:])), Slot(le.Uint64(p[16:])), le.Uint32(p[24:])
	members, replicas := int(p[28]&^unusedFlag), int(p[29])
	count := members + replicas
	if slot > SlotMax || from > SlotMax || base > SlotMax || count > NodesMax {
		return 0, fmt.Errorf("%w: membership exceeds the limits: slot %d, from slot %d, base slot %d, %d nodes",
			ErrFormat, slot, from, base, count)
	}
	n, node := membershipSize, uint32(0)
	var ids [NodesMax]NodeID
	for i := range count {
		if len(p) < n+memberSize || len(p) < n+memberSize+int(p[n+4]) {
			return 0, fmt.Errorf("%w: membership of %d nodes cut short", ErrFormat, count)
		}
		if i == members {
			node = 0
		}
		next := le.Uint32(p[n:])
		if next <= node || next > last {
			return 0, fmt.Errorf("%w: members not in ascending order, or above the highest id %d: %d after %d",
				ErrFormat, last, next, node)
		}
		ids[i] = NodeID(next)
		if i >= members && slices.Contains(ids[:members], ids[i]) {
			return 0, fmt.Errorf("%w: node %d is a member and a read replica", ErrFormat, next)
		}
		node = next
		n += memberSize + int(p[n+4])
	}
	if p[28]&unusedFlag == 0 {
		return n, nil
	}
	size, err := checkUnused(p[n:min(len(p), MembershipBytesMax)], NodeID(last), ids[:count])
	return n + size, err
}

// NewMembersAccept returns an unsealed Accept frame that proposes m as the new membership. m must have at least one
// member, and its Slot and From must be 0.
func NewMembersAccept(m *Membership) *Buffer {
	p := AppendMembership(nil, m)
	f := NewAccept(BatchHeaderSize + len(p))
	var h [BatchHeaderSize]byte
	PutBatchHeader(h[:], BatchMembers, CompressNone, 0, 0, len(p), len(p))
	f.Append(h[:])
	f.Append(p)
	if _, err := ParseBatch(f.Bytes()[AcceptHeadroom:]); err != nil {
		panic(fmt.Sprintf("BUG: wire: change of the membership to %+v: %v", *m, err))
	}
	return f
}

// checkChange verifies the payload of a batch that changes the membership.
func (b Batch) checkChange() error {
	n, err := checkMembership(b.payload)
	if err != nil {
		return err
	}
	if n != len(b.payload) || b.blocks != 0 || b.commands != 0 || le.Uint64(b.payload) != 0 ||
		le.Uint64(b.payload[8:]) != 0 || b.payload[28]&^unusedFlag == 0 {
		return fmt.Errorf("%w: invalid membership change (%d bytes in a payload of %d)", ErrFormat, n, len(b.payload))
	}
	return nil
}

// IsMembers reports whether the batch changes the membership and carries no blocks.
func (b Batch) IsMembers() bool { return b.kind == BatchMembers }

// Membership returns the membership change in the batch. It panics unless IsMembers is true.
func (b Batch) Membership() Membership {
	m, _, err := ParseMembership(b.payload)
	if err != nil || !b.IsMembers() {
		panic(fmt.Sprintf("BUG: wire: membership of a batch of kind %d: %v", b.kind, err))
	}
	return m
}
