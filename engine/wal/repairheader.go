package wal

import (
	"hash/crc32"

	"github.com/paxbench/paxbench/wire"
)

// repairHeader reconstructs the header of segment i. If it cannot, it returns the fault argument, which describes the
// damage. The fields come from these sources:
//
//	cluster, node, ID          the identity file and the segment's file name
//	members                    the segment's first record
//	first LSN, oldest segment  the header of the segment's first commit group
//	CRC of the previous seal   the previous segment, or 0 in segment 1
//	salt                       see below
//
// The first commit group stores the CRC of the segment header, which verifies the result.
//
// The salt is a random number that goes into the seed, the initial value of all commit group CRCs. repairHeader
// recovers the seed by running the CRC of the first commit group's header backwards. It then needs a salt that gives
// this seed. It uses the stored salt if at most one bit of it is wrong, and otherwise computes a new one. Many salts
// give the same seed, so the new salt may differ from the original. This is harmless, and it is the only difference
// that a repair may leave.
func (r *repair) repairHeader(i int, fault error) (h segmentHeader, err error) {
	s := r.segs[i]
	p := s.p
	if len(p) < segmentHeaderSize+groupHeaderSize {
		return h, fault
	}
	open := p[segmentHeaderSize:]
	length, crc := le.Uint32(open[44:]), le.Uint32(open[60:])
	if le.Uint32(open) != groupMagic || le.Uint64(open[8:]) != s.id ||
		int64(length) > int64(len(open))-groupHeaderSize {
		return h, fault
	}
	seed := unwindCRC(crc, open[:groupHeaderSize-4])
	var first groupHeader
	body := open[groupHeaderSize : groupHeaderSize+length]
	if !first.decode(open, s.id, seed) || crc32.Update(seed, wire.Castagnoli, body) != first.Body ||
		r.recordLen(body) == 0 {
		return h, fault
	}
	members, err := wire.ParseMembers(body[:r.recordLen(body)])
	if err != nil {
		return h, fault
	}
	h = segmentHeader{Cluster: r.owner.Cluster, Node: r.owner.Node, Members: members, ID: s.id, Size: int64(len(p)),
		First: first.First, Oldest: first.Oldest}
	h.Salt = saltOf(&h, le.Uint64(p[64:]), seed)
	for _, h.Size = range []int64{int64(len(p)), int64(le.Uint64(p[40:]))} {
		for _, h.Prev = range r.prevSeals(i, h.Oldest) {
			head := h.encode()
			if h.CRC != first.Prev || h.seed() != seed {
				continue
			}
			if h, err = decodeSegmentHeader(s.name, head); err != nil {
				return h, fault
			}
			copy(p, head)
			s.dirty = true
			r.rep.Places = append(r.rep.Places, RepairedPlace{File: s.name, Bytes: segmentHeaderSize})
			return h, nil
		}
	}
	return h, fault
}

// prevSeals returns the possible values for the Prev field in the header of segment i. That field holds the CRC of the
// header that closed the previous segment.
func (r *repair) prevSeals(i int, oldest uint64) (all []uint32) {
	s := r.segs[i]
	if s.id == 1 {
		return []uint32{0}
	}
	there := le.Uint32(s.p[72:])
	all = append(all, there)
	for bit := range 32 {
		all = append(all, there^1<<bit)
	}
	if i > 0 && r.segs[i-1].err == nil {
		before := r.segs[i-1]
		seal := sealOf(before.id, before.next, oldest, before.chain)
		seal.encode(make([]byte, groupHeaderSize), before.header.seed())
		all = append(all, seal.CRC)
	}
	return all
}

// saltOf returns a salt for which h.seed() equals the given seed. It first tries the salt found on disk (the "there"
// argument), and then that salt with each single bit flipped. If none of them works, it computes a salt.
func saltOf(h *segmentHeader, there uint64, seed uint32) uint64 {
	try := *h
	for bit := range 65 {
		if try.Salt = there; bit > 0 {
			try.Salt ^= 1 << (bit - 1)
		}
		if try.seed() == seed {
			return try.Salt
		}
	}
	// Solve for the salt's last four bytes. Feeding four bytes b into a CRC in state x gives the same result as feeding
	// four zeros into a CRC in state x^b.
	try.Salt = 0
	zeros := make([]byte, 4)
	at := ^unwindCRC(try.seed(), zeros)
	want := ^unwindCRC(seed, zeros)
	return uint64(at^want) << 32
}

// unwindCRC runs a CRC backwards. It returns the c for which crc32.Update(c, wire.Castagnoli, p) == crc.
func unwindCRC(crc uint32, p []byte) uint32 {
	crc = ^crc
	for i := len(p) - 1; i >= 0; i-- {
		k := unwind[crc>>24]
		crc = (crc^wire.Castagnoli[k])<<8 | uint32(k^p[i])
	}
	return ^crc
}

// unwind[b] is the index of the CRC table entry whose highest byte is b. There is exactly one such entry for each b.
var unwind = func() (t [256]byte) {
	for i, v := range wire.Castagnoli {
		t[v>>24] = byte(i)
	}
	return t
}()
