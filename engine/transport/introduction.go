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

// The first bytes of a connection identify its type. In the layouts below, each field is preceded by its byte offset,
// and integers are little endian. A client sends a preamble, followed by frames:
//
//	0 "PAXCLNT1"
//
// A node that uses its own certificate to read like a client sends "PAXREAD1" instead; see ClientConfig.AsNode.
//
// A peer sends an introduction, which names the cluster, the sender and the intended receiver. This lets the receiver
// reject a wrong cluster, an unknown node or an outdated address before fastrpc sees the connection. It also has the sender's
// node identity (Standing). The introduction and the immediate answer have the same layout:
//
//	0 "PAXPEER1" | 8 version u8 = 3 | 9 purpose u8 | 10 zero u8 | 11 cluster u64 | 19 from u32 | 23 to u32
//	27 flags u32 | 31 cluster UUID u64 | 39 directory u64 | 47 starts u64 | 55 run ID u64 |
//	63 CRC32C u32 over bytes 0 to 62
//
// A node ignores flags that it does not know. A sender that has Details sets flag bit 31. If the receiver has Details
// too, it sets the same bit and appends them to its answer. A sender that wants to send frames then replies with its
// own:
//
//	0 length u32 | 4 text | CRC32C u32 over the length and the text
//
// The receiver ends the handshake either with a denial (see deny), or with fastrpc's handshake:
//
//	0 "PAXPEER1" | 8 version u8 = 2 | 9 compression u8 = 1 (none) | 10 TLS u8 = 0
const (
	readerPreamble = "PAXREAD1"

	handshakeSize = 11
	namesSize     = 27 // the part of an introduction that all its versions share
	identitySize  = 67

	fastrpcVersion      = 2
	introductionVersion = 3
)

// The values of the purpose field.
const (
	purposeConnect byte = 1 + iota // the sender wants to send frames
	purposeAsk                     // the sender only wants the receiver's identity
	purposeAnswer                  // this is the receiver's answer
)

// Standing is the node identity that two peers exchange when they connect. The engine interprets it (see
// engine/internal/identity). This package uses only the run ID, which is the Life field.
type Standing struct {
	Founding  uint64 // the cluster UUID, or 0 if it is not known yet
	Directory uint64 // random ID chosen when the data directory was created
	Starts    uint64 // number of times a node has started on this directory
	Life      uint64 // run ID, random for each process
	Flags     Flags
	Details   Details // empty unless both nodes have Details
}

// Flags describe the state of a node in the identity handshake. The flags Judges, Forgotten and Older are set only by
// the answering node, and give its verdict on the node that connected.
type Flags uint32

const (
	Empty   Flags = 1 << iota // the node has neither voted nor learned a value
	Suspect                   // the node may have lost votes, and does not vote until it has recovered
	Joining                   // the node is not an initial member of the cluster
	// Closed means that every member is known to have stored the cluster UUID, so a node without the UUID is not a
	// member.
	Closed
	// Witness means that the node has no data (see Empty) but knows that other nodes do, and that none of those nodes
	// has seen it with a different data directory.
	Witness
	Judges    // the answering node has compared the connecting node's identity with its records
	Forgotten // the connecting node was seen before with a different data directory
	Older     // the connecting node's data directory is an outdated copy: its start count is too low
	// Bit 8 and the bits from 20 on belong to the engine and the transport.
)

// capabilities announces the frames ReadIndex, ReadIndexAck and Forward with bit 30, and Piece and Receipt with bit 29. This
// build assumes them of every peer, but v0.9.0 still asks. They never appear in Standing.Flags.
const capabilities Flags = 1<<30 | 1<<29

// Tells reports whether s is an identity that a peer has sent, and not the zero value.
func (s Standing) Tells() bool { return s.Life != 0 }

func handshakeBytes() (h [handshakeSize]byte) {
	copy(h[:], wire.PeerPreamble)
	h[8], h[9], h[10] = fastrpcVersion, 1, 0
	return h
}

func appendNames(dst []byte, c wire.ClusterID, from, to wire.NodeID) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(from))
	return binary.LittleEndian.AppendUint32(dst, uint32(to))
}

// appendIdentity appends an introduction or an answer. If s has Details, it sets the flag that announces them,
// but the caller must send them separately.
func appendIdentity(dst []byte, purpose byte, c wire.ClusterID, from, to wire.NodeID, s Standing) []byte {
	start := len(dst)
	dst = append(append(dst, wire.PeerPreamble...), introductionVersion, purpose, 0)
	dst = appendNames(dst, c, from, to)
	if s.Details != "" {
		s.Flags |= detailed
	}
	dst = binary.LittleEndian.AppendUint32(dst, uint32(s.Flags))
	for _, v := range [...]uint64{s.Founding, s.Directory, s.Starts, s.Life} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], wire.Castagnoli))
}

// opening is the decoded start of a connection. For a client, only reader may be set.
type opening struct {
	reader   bool // see ClientConfig.AsNode
	peer     bool
	purpose  byte
	from     wire.NodeID
	to       wire.NodeID
	cluster  wire.ClusterID
	identity Standing
	detailed bool // the peer has Details
}

// readOpening reads and validates the first bytes of a connection. It calls known() to decide whether a node may
// connect as a peer. Errors are of type *rejection, unless reading fails before the first byte.
func readOpening(r io.Reader, c wire.ClusterID, self wire.NodeID, known func(wire.NodeID) bool) (opening, error) {
	var p [identitySize]byte
	if n, err := io.ReadFull(r, p[:8]); err != nil {
		if n == 0 {
			return opening{}, err
		}
		return opening{}, &rejection{RejectGarbage, fmt.Errorf("incomplete preamble %q: %w", p[:n], err)}
	}
	switch string(p[:8]) {
	case wire.ClientPreamble, readerPreamble:
		return opening{reader: string(p[:8]) == readerPreamble}, nil
	case wire.PeerPreamble:
	default:
		return opening{}, &rejection{RejectGarbage, fmt.Errorf("unknown preamble %q", p[:8])}
	}
	o, err := readPeer(r, &p, 8)
	if err != nil {
		return opening{}, err
	}
	switch {
	case o.cluster != c:
		return opening{}, &rejection{RejectCluster, fmt.Errorf("peer of cluster %d, this is %d", uint64(o.cluster),
			uint64(c))}
	case o.to != self:
		return opening{}, &rejection{RejectNode, fmt.Errorf("peer %d meant to reach node %d, but this is node %d",
			o.from, o.to, self)}
	case o.purpose == purposeAsk:
	case !known(o.from):
		return opening{}, &rejection{RejectNode, fmt.Errorf("node %d is not a peer", o.from)}
	}
	return o, nil
}

// readPeer reads and decodes an introduction. The caller has already read p[:have].
func readPeer(r io.Reader, p *[identitySize]byte, have int) (opening, error) {
	if _, err := io.ReadFull(r, p[have:namesSize]); err != nil {
		return opening{}, &rejection{RejectGarbage, fmt.Errorf("introduction cut short: %w", err)}
	}
	le := binary.LittleEndian
	o := opening{
		peer: true, purpose: p[9], cluster: wire.ClusterID(le.Uint64(p[11:])),
		from: wire.NodeID(le.Uint32(p[19:])), to: wire.NodeID(le.Uint32(p[23:])),
	}
	switch version := p[8]; {
	case version < introductionVersion:
		return o, RefuseOldBuild(o.from)
	case version > introductionVersion:
		return o, &rejection{RejectVersion, fmt.Errorf("peer speaks version %d, this build %d", version, introductionVersion)}
	}
	if _, err := io.ReadFull(r, p[namesSize:]); err != nil {
		return o, &rejection{RejectGarbage, fmt.Errorf("introduction cut short: %w", err)}
	}
	flags := Flags(le.Uint32(p[27:]))
	o.detailed = flags&detailed != 0
	o.identity = Standing{
		Flags: flags &^ (detailed | capabilities), Founding: le.Uint64(p[31:]), Directory: le.Uint64(p[39:]),
		Starts: le.Uint64(p[47:]), Life: le.Uint64(p[55:]),
	}
	intact := le.Uint32(p[63:]) == crc32.Checksum(p[:63], wire.Castagnoli)
	validPurpose := o.purpose >= purposeConnect && o.purpose <= purposeAnswer && p[10] == 0
	if !intact || !validPurpose || !o.identity.Tells() {
		return o, &rejection{RejectGarbage, errors.New("damaged introduction")}
	}
	return o, nil
}

// readAnswer reads the answer to an introduction, and checks that it comes from the expected node.
func readAnswer(r io.Reader, c wire.ClusterID, from, self wire.NodeID) (opening, error) {
	var p [identitySize]byte
	if _, err := io.ReadFull(r, p[:handshakeSize]); err != nil {
		return opening{}, fmt.Errorf("transport: handshake: %w", err)
	}
	if err := denied(p[:handshakeSize]); err != nil {
		return opening{}, err
	}
	if !bytes.HasPrefix(p[:], []byte(wire.PeerPreamble)) {
		return opening{}, fmt.Errorf("transport: handshake: peer answers %q", p[:handshakeSize])
	}
	o, err := readPeer(r, &p, handshakeSize)
	if err == nil && o.detailed {
		o.identity.Details, err = readDetails(r)
	}
	switch {
	case err != nil:
		return opening{}, fmt.Errorf("transport: handshake: %w", err)
	case o.purpose != purposeAnswer || o.cluster != c || o.from != from || o.to != self:
		return opening{}, fmt.Errorf("transport: handshake: unexpected answer from node %d of cluster %d, addressed to node %d",
			o.from, uint64(o.cluster), o.to)
	}
	return o, nil
}
