package wire

import "hash/crc32"

// A running checksum can be extended over a sealed frame without rereading the body, by using the frame's own CRC.
//
// CRC is linear. For byte strings a and b, crc(a|b) = shift(crc(a), len(b)) ^ crc(b), where shift(c, n) extends c by n
// zero bytes, that is, c * x^8n modulo the polynomial (zlib's crc32_combine, M. Adler). Let h be the first 28 bytes of
// a frame f, and b its body of n bytes. The header stores X = crc(h|b) = shift(crc(h), n) ^ crc(b). The first 32 bytes
// of f are h and X, so extending c over f gives:
//
//	crc(c, f) = shift(crc(c, f[:32]), n) ^ crc(b) = shift(crc(c, f[:32]) ^ crc(h), n) ^ X
//
// The result covers the bytes as they were when the frame was sealed. If they are corrupted in memory afterwards, a
// later reader sees a mismatch. Rereading the body here would instead give the corrupt bytes a valid checksum.

// shiftMin is the body size at which combining CRCs becomes faster than rereading the body.
const shiftMin = 1 << 10

// UpdateFrameCRC returns crc32.Update(crc, Castagnoli, frame) for a sealed frame, without rereading a large body.
func UpdateFrameCRC(crc uint32, frame []byte) uint32 {
	n := len(frame) - HeaderSize
	if n < shiftMin {
		return crc32.Update(crc, Castagnoli, frame)
	}
	head := crc32.Update(crc, Castagnoli, frame[:HeaderSize])
	return shiftCRC(head^crc32.Checksum(frame[:HeaderSize-4], Castagnoli), n) ^ le.Uint32(frame[HeaderSize-4:])
}

// shiftCRC extends crc by n zero bytes, which multiplies it by x^8n.
func shiftCRC(crc uint32, n int) uint32 {
	for k := 0; n > 0; k, n = k+1, n>>1 {
		if n&1 == 0 {
			continue
		}
		t := &crcPowers[k]
		crc = t[0][crc&15] ^ t[1][crc>>4&15] ^ t[2][crc>>8&15] ^ t[3][crc>>12&15] ^
			t[4][crc>>16&15] ^ t[5][crc>>20&15] ^ t[6][crc>>24&15] ^ t[7][crc>>28]
	}
	return crc
}

// crcPowers[k][i][v] is the result of extending a CRC by 2^k zero bytes, if its i-th nibble is v and all other bits are
// 0. Each k takes 512 bytes.
var crcPowers = makeCRCPowers()

// powersMax is the number of tables in crcPowers. They support frames shorter than 1 << powersMax bytes.
const powersMax = 31

func makeCRCPowers() (t [powersMax][8][16]uint32) {
	power := uint32(1) << 30 // the polynomial x, bit-reflected: the highest bit is x^0
	for range 3 {
		power = multiplyCRC(power, power)
	}
	for k := range t { // power is x^(8*2^k)
		for i := range t[k] {
			for v := range t[k][i] {
				t[k][i][v] = multiplyCRC(power, uint32(v)<<(4*i))
			}
		}
		power = multiplyCRC(power, power)
	}
	return t
}

// multiplyCRC returns a*b modulo the polynomial, in bit-reflected form.
func multiplyCRC(a, b uint32) (p uint32) {
	for m := uint32(1) << 31; m != 0; m >>= 1 {
		if a&m != 0 {
			p ^= b
		}
		if b&1 != 0 {
			b = b>>1 ^ crc32.Castagnoli
		} else {
			b >>= 1
		}
	}
	return p
}
