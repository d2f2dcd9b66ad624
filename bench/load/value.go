package load

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Stamp identifies one write of a run, as client<<40 | number. Each value contains its stamp, so a value that is read
// back identifies the write that produced it.
type Stamp uint64

const stampBits = 40

// ClientsMax is the maximum number of clients, and stampNumberMax is the largest write number in a stamp.
const (
	ClientsMax     = 1 << 16
	stampNumberMax = 1<<stampBits - 1
)

// Successive loads on one cluster (see Config.Series) must not reuse write numbers, so each load gets its own range of
// 2^seriesBits numbers.
const (
	seriesBits = 24
	seriesMax  = 1 << (stampBits - seriesBits)
)

// NewStamp returns the stamp for a client's write. Both client and number start at 0.
func NewStamp(client int, number uint64) Stamp {
	return Stamp(uint64(client)<<stampBits | number&stampNumberMax)
}

// ClientIn returns the zero-based client number, for a load on the given number of groups.
func (s Stamp) ClientIn(groups int) int { return s.Client() / max(groups, 1) }

// Client returns the zero-based client number, for a load on one group. With several groups, the stamp's client field
// also encodes the group, so use ClientIn instead.
func (s Stamp) Client() int { return int(s >> stampBits) }

// Number returns the write's zero-based number within its client.
func (s Stamp) Number() uint64 { return uint64(s) & stampNumberMax }

// Values generates the values of a run. A value and its size depend only on the seed and the stamp, so an audit needs
// just the stamp to know what it should read back. The layout is:
//
//	0        8        16                   max(16, Ratio x size)    size
//	| stamp  | check  | pseudo-random ...  | one byte repeated ...  |
//
// Both integers are little-endian, and check is a hash of the seed and the stamp. A value shorter than 8 bytes begins
// with check instead of the stamp. It can be verified against a given stamp, but its stamp cannot be extracted.
type Values struct {
	Seed  uint64
	Sizes Sizes

	// Ratio is the incompressible fraction of a value, with 0 < Ratio <= 1; 0 means 1. The first 16 bytes are always
	// treated as incompressible.
	Ratio float64
}

const golden = 0x9e3779b97f4a7c15

func (v *Values) check(s Stamp) uint64 { return mix(mix(v.Seed+golden) ^ uint64(s)*golden) }

// Size returns the size in bytes of the value for s.
func (v *Values) Size(s Stamp) int { return v.Sizes.At(mix(v.check(s))) }

// total returns the size in bytes of the values for n consecutive stamps.
func (v *Values) total(first Stamp, n uint64) (sum uint64) {
	if size := v.Sizes.Fixed(); size > 0 {
		return n * uint64(size)
	}
	for i := range Stamp(n) {
		sum += uint64(v.Size(first + i))
	}
	return sum
}

// Append appends the value for s to dst.
func (v *Values) Append(dst []byte, s Stamp) []byte {
	check := v.check(s)
	size := v.Sizes.At(mix(check))
	if size >= 8 {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(s))
		size -= 8
	}
	if size >= 8 {
		dst = binary.LittleEndian.AppendUint64(dst, check)
		size -= 8
		if size > 0 {
			dst = v.appendBody(dst, check, size)
		}
		return dst
	}
	for ; size > 0; size-- {
		dst = append(dst, byte(check))
		check >>= 8
	}
	return dst
}

// appendBody appends the rest of a value after its 16-byte header: size bytes of pseudo-random data and filler.
func (v *Values) appendBody(dst []byte, state uint64, size int) []byte {
	dst = slices.Grow(dst, size)
	random := size
	if v.Ratio > 0 && v.Ratio < 1 {
		random = min(max(int(v.Ratio*float64(size+16))-16, 0), size)
	}
	rest := size - random
	for ; random >= 8; random -= 8 {
		state += golden
		dst = binary.LittleEndian.AppendUint64(dst, mix(state))
	}
	if random > 0 {
		var last [8]byte
		binary.LittleEndian.PutUint64(last[:], mix(state+golden))
		dst = append(dst, last[:random]...)
	}
	for ; rest > 0; rest-- {
		dst = append(dst, '.')
	}
	return dst
}

// Is reports whether value is exactly the value for s.
func (v *Values) Is(s Stamp, value []byte) bool {
	var scratch [512]byte
	return bytes.Equal(v.Append(scratch[:0], s), value)
}

// StampOf returns the stamp of the write that produced value. ok is false if the value does not come from this run, or
// is shorter than the 16 bytes needed to identify it.
func (v *Values) StampOf(value []byte) (s Stamp, ok bool) {
	if len(value) < 16 {
		return 0, false
	}
	s = Stamp(binary.LittleEndian.Uint64(value))
	return s, binary.LittleEndian.Uint64(value[8:]) == v.check(s)
}
