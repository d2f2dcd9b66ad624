package wire

import "encoding/binary"

// This file decodes messages that consist of variable-length fields.

// FieldDecoder reads fields from the front of Rest. After the first failure, Bad stays set and every field decodes as zero.
type FieldDecoder struct {
	Rest []byte
	Bad  bool
}

// Fail marks the message as malformed.
func (d *FieldDecoder) Fail() { d.Rest, d.Bad = nil, true }

// Take returns the next n bytes, or nil if there are fewer.
func (d *FieldDecoder) Take(n uint64) (p []byte) {
	if d.Bad || n > uint64(len(d.Rest)) {
		d.Fail()
		return nil
	}
	p, d.Rest = d.Rest[:n:n], d.Rest[n:]
	return p
}

// Byte decodes one byte.
func (d *FieldDecoder) Byte() byte {
	if p := d.Take(1); p != nil {
		return p[0]
	}
	return 0
}

// Uint64 decodes eight bytes in little-endian order.
func (d *FieldDecoder) Uint64() uint64 {
	if p := d.Take(8); p != nil {
		return binary.LittleEndian.Uint64(p)
	}
	return 0
}

// Uvarint decodes an unsigned varint.
func (d *FieldDecoder) Uvarint() uint64 {
	v, n := binary.Uvarint(d.Rest)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.Rest = d.Rest[n:]
	return v
}

// Varint decodes a signed varint.
func (d *FieldDecoder) Varint() int64 {
	v := d.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Bytes decodes a byte string that follows its length.
func (d *FieldDecoder) Bytes() []byte { return d.Take(d.Uvarint()) }
