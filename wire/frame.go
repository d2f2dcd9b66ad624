package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

var le = binary.LittleEndian

// Castagnoli is the CRC32C table. Most CPUs compute this polynomial in hardware.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Magic is the first field of every frame: "PXB1" read as a little-endian integer.
const Magic uint32 = 'P' | 'X'<<8 | 'B'<<16 | '1'<<24

// Version is the version of the network protocol for nodes and clients. A frame with a different version is rejected
// with an error that names both versions.
const Version = 2

// recordVersion is the version of frames that can be stored in a log (see Kind.IsRecord). Accept and Learn frames also
// carry it on the network, because a node writes them to its log unchanged. It is separate from Version so that
// changing the network protocol keeps logs readable by both older and newer builds. If you change a record's layout,
// raise recordVersion together with wal.Version and keep reading the old layout.
const recordVersion = 2

// recordVersionReplicas is the version of frames whose value is a configuration with read replicas. No other frame uses
// it, so a cluster without read replicas can still be downgraded to a build that does not support them. Such a build
// rejects these frames by their version, both on the network and in a log.
const recordVersionReplicas = 3

// RecordVersionUnused is like recordVersionReplicas, for a configuration that lists unused IDs.
const RecordVersionUnused = 4

// HeaderSize is the size in bytes of a frame's header.
const HeaderSize = 32

// Header is a frame's decoded header.
type Header struct {
	Kind    Kind
	Cluster ClusterID
	Group   GroupID
	From    NodeID // the sending node, or 0 for a client
	Length  uint32 // length of the body in bytes
	CRC     uint32 // CRC32C over the header's first 28 bytes and the body

	Incarnations int // number of incarnations at the end of the body; see AppendIncarnation
}

// Size returns the size in bytes of the frame, header included.
func (h Header) Size() int { return HeaderSize + int(h.Length) }

// Errors returned by ParseHeader and CheckFrame. Each means that the bytes are not a usable frame and that nothing was
// changed.
var (
	ErrShort   = errors.New("wire: frame cut short")
	ErrMagic   = errors.New("wire: bytes are not a frame (bad magic)")
	ErrVersion = errors.New("wire: frame of another version")
	ErrTooLong = errors.New("wire: frame longer than the limit")
	ErrKind    = errors.New("wire: unknown frame kind")
	ErrCRC     = errors.New("wire: frame damaged (CRC)")
	ErrFormat  = errors.New("wire: malformed body")
)

// ParseHeader decodes the header at the start of p and validates everything except the CRC. That includes checking the
// length against the limits for the frame's kind. It reads only the first HeaderSize bytes.
func ParseHeader(p []byte) (Header, error) {
	if len(p) < HeaderSize {
		return Header{}, ErrShort
	}
	if le.Uint32(p) != Magic {
		return Header{}, ErrMagic
	}
	if v := Kind(p[5]).version(); p[4] != v &&
		(p[4] < recordVersionReplicas || p[4] > RecordVersionUnused || !Kind(p[5]).hasValue()) {
		return Header{}, fmt.Errorf("%w: got version %d, this build speaks %d", ErrVersion, p[4], v)
	}
	h := Header{
		Kind:    Kind(p[5]),
		Cluster: ClusterID(le.Uint64(p[8:])),
		Group:   GroupID(le.Uint32(p[16:])),
		From:    NodeID(le.Uint32(p[20:])),
		Length:  le.Uint32(p[24:]),
		CRC:     le.Uint32(p[28:]),
	}
	if !h.Kind.known() {
		return Header{}, fmt.Errorf("%w %d", ErrKind, p[5])
	}
	k := &kinds[h.Kind]
	if h.Incarnations = int(le.Uint16(p[6:])); h.Incarnations > NodesMax || h.Incarnations > 0 && !k.incarnations {
		return Header{}, fmt.Errorf("%w: %d incarnations in a %v frame: reserved bytes are not zero", ErrFormat,
			h.Incarnations, h.Kind)
	}
	extra := uint32(incarnationSize * h.Incarnations)
	if h.Length > k.max+extra {
		return Header{}, fmt.Errorf("%w: %v body of %d bytes, limit %d", ErrTooLong, h.Kind, h.Length, k.max+extra)
	} else if h.Length < k.min+extra {
		return Header{}, fmt.Errorf("%w: %v body of %d bytes, at least %d are needed", ErrFormat, h.Kind, h.Length,
			k.min+extra)
	}
	return h, nil
}

// CheckFrame decodes the header of the frame at the start of p and verifies the frame's length and CRC. It ignores any
// bytes after the frame.
func CheckFrame(p []byte) (Header, error) {
	h, err := ParseHeader(p)
	if err != nil {
		return h, err
	}
	if len(p) < h.Size() {
		return h, ErrShort
	}
	if frameCRC(p[:h.Size()]) != h.CRC {
		return h, ErrCRC
	}
	return h, nil
}

func frameCRC(frame []byte) uint32 {
	return crc32.Update(crc32.Checksum(frame[:28], Castagnoli), Castagnoli, frame[HeaderSize:])
}

// putHeader writes every header field except the length and the CRC, which seal fills in.
func putHeader(p []byte, k Kind, c ClusterID, g GroupID, from NodeID) {
	_ = p[HeaderSize-1]
	le.PutUint32(p, Magic)
	p[4], p[5], p[6], p[7] = k.version(), byte(k), 0, 0
	le.PutUint64(p[8:], uint64(c))
	le.PutUint32(p[16:], uint32(g))
	le.PutUint32(p[20:], uint32(from))
}

// seal writes the length and the CRC of a complete frame.
func seal(frame []byte) {
	k, n := Kind(frame[5]), len(frame)-HeaderSize
	extra := incarnationSize * int(le.Uint16(frame[6:]))
	if limits := &kinds[k]; n < int(limits.min)+extra || n > int(limits.max)+extra ||
		extra > 0 && !limits.incarnations {
		panic(fmt.Sprintf("BUG: wire: %v body of %d bytes, %d of incarnations, is outside %d..%d", k, n, extra,
			limits.min, limits.max))
	}
	if k.hasValue() {
		frame[4] = valueVersion(frame)
	}
	le.PutUint32(frame[24:], uint32(n))
	le.PutUint32(frame[28:], frameCRC(frame))
}

// valueVersion returns the version for a frame that ends with a slot's value. The version depends on whether the value
// has read replicas or unused IDs.
func valueVersion(frame []byte) byte {
	if value := frame[AcceptHeadroom:]; value[0] == BatchMembers && len(value) >= BatchHeaderSize+membershipSize {
		switch m := value[BatchHeaderSize:]; {
		case m[28]&unusedFlag != 0:
			return RecordVersionUnused
		case m[29] != 0:
			return recordVersionReplicas
		}
	}
	return Kind(frame[5]).version()
}

// parseValue decodes the value at the end of a frame and checks that the frame has the version that the value requires.
func parseValue(frame []byte) (b Batch, err error) {
	if b, err = ParseBatch(frame[AcceptHeadroom:]); err == nil && frame[4] != valueVersion(frame) {
		return b, fmt.Errorf("%w: %v of version %d with a value of version %d", ErrFormat, Kind(frame[5]), frame[4],
			valueVersion(frame))
	}
	return b, err
}
