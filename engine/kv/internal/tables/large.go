package tables

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/paxbench/paxbench/wire"
)

// Large is a value of LargeTable whose body the database stores outside its tables, so that compactions and lookups
// handle only the head:
//
//	head  128 + length of the head u8 | CRC32C of the body u32 | length of the body u32 | fields
//	tail  the body, when it is passed to Write or Ingest; its location, when it comes from Get or Range
type Large []byte

const (
	// LargeTable is the first byte of the keys that may have a Large value. Their other values start below 128.
	LargeTable = 2
	// BodyBytesMin is the length of the shortest body. A location is always shorter.
	BodyBytesMin = 512

	largeFlag = 128
	fieldsAt  = 9
)

var le = binary.LittleEndian

// IsLarge reports whether a value of LargeTable is a Large.
func IsLarge(value []byte) bool { return len(value) > 0 && value[0] >= largeFlag }

// AppendLarge appends a Large. There may be up to 118 bytes of fields.
func AppendLarge(dst, fields, body []byte) []byte {
	dst = append(dst, byte(largeFlag+fieldsAt+len(fields)))
	dst = le.AppendUint32(dst, crc32.Checksum(body, wire.Castagnoli))
	dst = le.AppendUint32(dst, uint32(len(body)))
	return append(append(dst, fields...), body...)
}

// Valid reports whether the other methods may be called.
func (l Large) Valid() bool {
	n := int(l[0] - largeFlag)
	return fieldsAt < n && n < len(l) && le.Uint32(l[5:]) <= wire.CommandBytesMax
}

func (l Large) Head() []byte    { return l[:l[0]-largeFlag] }
func (l Large) Tail() []byte    { return l[l[0]-largeFlag:] }
func (l Large) Fields() []byte  { return l.Head()[fieldsAt:] }
func (l Large) BodySum() uint32 { return le.Uint32(l[1:]) }
func (l Large) BodyLen() int    { return int(le.Uint32(l[5:])) }

// HasBody reports whether the tail is the body.
func (l Large) HasBody() bool { return len(l.Tail()) == l.BodyLen() }

// IsLocation reports whether a value of LargeTable is a valid Large whose tail is a location.
func IsLocation(value []byte) bool {
	return IsLarge(value) && Large(value).Valid() && !Large(value).HasBody()
}
