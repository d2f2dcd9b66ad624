//go:build invariants

package wire

// invariants enables the expensive buffer checks. Released buffers are overwritten, and reading a released buffer or
// writing to a shared one panics.
const invariants = true

// poison overwrites a released buffer. A use after release then fails at once, with a bad CRC or length, instead of
// reading another message's bytes much later.
func poison(b *Buffer) {
	p := b.b[:cap(b.b)]
	for i := range p {
		p[i] = poisonByte
	}
}

const poisonByte = 0xdb
