package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/paxbench/paxbench/wire"
)

// The first bytes of a connection say what it is. A client sends the preamble and then frames:
//
//	0 "PAXCLNT1"
//
// A peer sends the preamble, which is also fastrpc's sniff header, the rest of fastrpc's handshake, and then who it is
// and whom it means, so that a connection of another cluster, of a stranger, or to an address that now belongs to
// another node is refused before fastrpc sees it. Little endian:
//
//	0 "PAXPEER1" | 8 version u8 = 2 | 9 compression u8 = 1 (none) | 10 TLS u8 = 0                   (fastrpc)
//	11 cluster u64 | 19 from u32 | 23 to u32 | 27 zero u32 | 31 CRC32C u32 over bytes 0 to 30         (ours)
//
// The answer to it is the first 11 bytes again, by fastrpc, and then nothing for ever; or a refusal (deny).
//
// Since version 3 both sides also tell their Standing. The introduction, and the answer, which comes at once:
//
//	0 "PAXPEER1" | 8 version u8 = 3 | 9 purpose u8 | 10 zero u8 | 11 cluster u64 | 19 from u32 | 23 to u32
//	27 flags u32 | 31 founding u64 | 39 directory u64 | 47 starts u64 | 55 life u64 | 63 CRC32C u32 over bytes 0 to 62
//
// Behind the answer comes what follows an introduction of version 2: fastrpc's 11 bytes, or a refusal. A node of version 2 refuses an
// introduction of version 3 by its version, and is then called again in its own.
const (
	handshakeSize    = 11
	introductionSize = 35
	standingSize     = 67

	oldIntroduction = 2
	newIntroduction = 3
)

// What an introduction of version 3 is for.
const (
	toConnect byte = 1 + iota // frames follow
	toAsk                     // nothing follows: its sender wants the answer
	toAnswer                  // it is the answer
)

// Standing is what a node tells its peers of itself when one of them connects. What it means for the cluster is for the engine to say
// (engine/internal/identity); to this package only Life matters.
type Standing struct {
	Founding  uint64 // number of the cluster's founding; 0: not known yet
	Directory uint64 // drawn when the data directory was made
	Starts    uint64 // how often a node was started on the directory
	Life      uint64 // drawn at each start; 0: the peer's build does not tell its standing
	Flags     Flags
}

// Flags of a Standing.
type Flags uint32

const (
	Empty        Flags = 1 << iota // it has voted for nothing and learned nothing
	Suspect                        // it does not vote: it may have forgotten votes, and waits to be healed
	Joining                        // it was not among the founding members
	Closed                         // every member is known to have the founding's number: whoever has none is no member
	Witness                        // it is empty, knows that others have data, and none of them remembers another directory of it
	Judges                         // in an answer: its sender has compared the asker's standing with what it remembers
	Forgotten                      // in an answer: the node that asks has taken part before, on another directory
	Older                          // in an answer: the node that asks was started later than its directory says
	ReadReplicas                   // its build knows configurations with read replicas
)

// Tells reports whether the peer's build tells its standing.
func (s Standing) Tells() bool { return s.Life != 0 }

func handshakeBytes() (h [handshakeSize]byte) {
	copy(h[:], wire.PeerPreamble)
	h[8], h[9], h[10] = oldIntroduction, 1, 0
	return h
}

// appendIntroduction appends what a peer sends first, in version 2.
func appendIntroduction(dst []byte, c wire.ClusterID, from, to wire.NodeID) []byte {
	start := len(dst)
	h := handshakeBytes()
	dst = append(dst, h[:]...)
	dst = appendNames(dst, c, from, to)
	dst = binary.LittleEndian.AppendUint32(dst, 0)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], wire.Castagnoli))
}

func appendNames(dst []byte, c wire.ClusterID, from, to wire.NodeID) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(from))
	return binary.LittleEndian.AppendUint32(dst, uint32(to))
}

// appendStanding appends an introduction of version 3, or the answer to one.
func appendStanding(dst []byte, purpose byte, c wire.ClusterID, from, to wire.NodeID, s Standing) []byte {
	start := len(dst)
	dst = append(append(dst, wire.PeerPreamble...), newIntroduction, purpose, 0)
	dst = appendNames(dst, c, from, to)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(s.Flags))
	for _, v := range [...]uint64{s.Founding, s.Directory, s.Starts, s.Life} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], wire.Castagnoli))
}

// opening is what the first bytes said.
type opening struct {
	peer     bool
	purpose  byte        // of a peer
	from     wire.NodeID // of a peer
	to       wire.NodeID // of a peer
	cluster  wire.ClusterID
	standing Standing
}

// readOpening reads the first bytes from r and decides. Errors are *rejection, except for io.EOF before any byte.
// known reports whether a node may be a peer here.
func readOpening(r io.Reader, c wire.ClusterID, self wire.NodeID, known func(wire.NodeID) bool) (opening, error) {
	var p [standingSize]byte
	if n, err := io.ReadFull(r, p[:8]); err != nil {
		if n == 0 {
			return opening{}, err
		}
		return opening{}, &rejection{RejectGarbage, fmt.Errorf("%q and no more: %w", p[:n], err)}
	}
	switch string(p[:8]) {
	case wire.ClientPreamble:
		return opening{}, nil
	case wire.PeerPreamble:
	default:
		return opening{}, &rejection{RejectGarbage, fmt.Errorf("first bytes %q", p[:8])}
	}
	o, err := readPeer(r, &p, 8)
	if err != nil {
		return opening{}, err
	}
	switch {
	case o.cluster != c:
		return opening{}, &rejection{RejectCluster, fmt.Errorf("peer of cluster %d, this is %d", uint64(o.cluster), uint64(c))}
	case o.to != self:
		return opening{}, &rejection{RejectNode, fmt.Errorf("peer %d looks for node %d, this is %d", o.from, o.to, self)}
	case o.purpose == toAsk:
	case !known(o.from):
		return opening{}, &rejection{RejectNode, fmt.Errorf("node %d is not a peer", o.from)}
	}
	return o, nil
}

// readPeer reads the rest of an introduction, of either version, of which the first have bytes are in p.
func readPeer(r io.Reader, p *[standingSize]byte, have int) (o opening, err error) {
	damaged := &rejection{RejectGarbage, errors.New("damaged introduction")}
	if have < introductionSize {
		if _, err := io.ReadFull(r, p[have:introductionSize]); err != nil {
			return o, &rejection{RejectGarbage, fmt.Errorf("introduction cut short: %w", err)}
		}
	}
	o = opening{
		peer: true, purpose: toConnect, cluster: wire.ClusterID(binary.LittleEndian.Uint64(p[11:])),
		from: wire.NodeID(binary.LittleEndian.Uint32(p[19:])), to: wire.NodeID(binary.LittleEndian.Uint32(p[23:])),
	}
	switch p[8] {
	case oldIntroduction:
		if binary.LittleEndian.Uint32(p[31:]) != crc32.Checksum(p[:31], wire.Castagnoli) || p[9] != 1 || p[10] != 0 || binary.LittleEndian.Uint32(p[27:]) != 0 {
			return o, damaged
		}
	case newIntroduction:
		if _, err := io.ReadFull(r, p[introductionSize:]); err != nil {
			return o, &rejection{RejectGarbage, fmt.Errorf("introduction cut short: %w", err)}
		}
		if binary.LittleEndian.Uint32(p[63:]) != crc32.Checksum(p[:63], wire.Castagnoli) || p[9] < toConnect || p[9] > toAnswer || p[10] != 0 {
			return o, damaged
		}
		o.purpose = p[9]
		o.standing = Standing{
			Flags: Flags(binary.LittleEndian.Uint32(p[27:])), Founding: binary.LittleEndian.Uint64(p[31:]), Directory: binary.LittleEndian.Uint64(p[39:]),
			Starts: binary.LittleEndian.Uint64(p[47:]), Life: binary.LittleEndian.Uint64(p[55:]),
		}
		if o.standing.Life == 0 {
			return o, damaged
		}
	default:
		return o, &rejection{RejectVersion, fmt.Errorf("peer speaks version %d, this build %d and %d", p[8], oldIntroduction, newIntroduction)}
	}
	return o, nil
}

// readAnswer reads the answer of node from to an introduction of version 3.
func readAnswer(r io.Reader, c wire.ClusterID, from, self wire.NodeID) (Standing, error) {
	var p [standingSize]byte
	if _, err := io.ReadFull(r, p[:handshakeSize]); err != nil {
		return Standing{}, fmt.Errorf("transport: handshake: %w", err)
	}
	if err := denied(p[:handshakeSize]); err != nil {
		return Standing{}, err
	}
	if !bytes.HasPrefix(p[:], []byte(wire.PeerPreamble)) {
		return Standing{}, fmt.Errorf("transport: handshake: peer answers %q", p[:handshakeSize])
	}
	o, err := readPeer(r, &p, handshakeSize)
	switch {
	case err != nil:
		return Standing{}, fmt.Errorf("transport: handshake: %w", err)
	case o.purpose != toAnswer || o.cluster != c || o.from != from || o.to != self:
		return Standing{}, fmt.Errorf("transport: handshake: node %d of cluster %d answers to node %d", o.from, uint64(o.cluster), o.to)
	}
	return o.standing, nil
}
