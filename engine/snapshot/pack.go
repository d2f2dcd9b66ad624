package snapshot

import (
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// packer writes a body as a zstd stream. It compresses only what shrinks to half. Short rows with random bytes in them shrink by a third,
// and that takes several times as long as all other work on a snapshot.
//
// A sample that does not shrink enough ends its frame. The next storeBytes go into frames with one raw block each (RFC 8878, section
// 3.1.1.2), which every decoder reads. Then compression gets another try. The stream depends on the body's bytes alone.
type packer struct {
	z   *zstd.Encoder
	out countingWriter

	storing bool
	left    int    // bytes until the sample, or the storing, ends
	sampled uint64 // out.n when the sample began
	frame   []byte // the raw frame that is being filled: head, then data
	err     error  // the first; it ends the stream, because a body may ignore it
}

const (
	sampleBytes = 256 << 10
	storeBytes  = 8 << 20
	blockBytes  = 128 << 10 // the most that a block of zstd holds

	rawHeadBytes = len(frameHead) + 3 // the block's header follows
)

// frameHead begins a frame without size and checksum: the magic number, no flags, and a window of WindowBytes.
const frameHead = "\x28\xb5\x2f\xfd\x00\x50"

// packers holds idle packers: each has buffers of several windows, which to make costs more than to write a small snapshot.
var packers = sync.Pool{New: func() any {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(WindowBytes), zstd.WithZeroFrames(true))
	if err != nil {
		panic("BUG: snapshot: encoder options: " + err.Error())
	}
	return &packer{z: z}
}}

// newPacker begins a stream. The caller releases the packer.
func newPacker(w io.Writer) *packer {
	p := packers.Get().(*packer)
	p.out, p.err = countingWriter{w: w}, nil
	p.compress()
	return p
}

func (p *packer) release() {
	p.out.w = nil // it must not hold on to the file
	packers.Put(p)
}

// compress begins a compressed frame.
func (p *packer) compress() {
	p.z.Reset(&p.out)
	p.storing, p.left, p.sampled, p.frame = false, sampleBytes, p.out.n, p.frame[:0]
}

func (p *packer) Write(b []byte) (n int, err error) {
	for n < len(b) && p.err == nil {
		piece := b[n:min(len(b), n+p.left)]
		var k int
		if p.storing {
			k, p.err = p.store(piece)
		} else {
			k, p.err = p.z.Write(piece)
		}
		n += k
		if p.left -= k; p.left == 0 && p.err == nil {
			p.err = p.decide()
		}
	}
	return n, p.err
}

// decide chooses how the next bytes are written. The encoder has written the whole sample, which is a multiple of its blocks.
func (p *packer) decide() error {
	switch {
	case p.storing:
		p.compress()
	case p.out.n-p.sampled <= sampleBytes/2:
		p.left, p.sampled = sampleBytes, p.out.n
	default:
		p.storing, p.left = true, storeBytes
		return p.z.Close()
	}
	return nil
}

// store adds bytes to the raw frame, as many as fit, and writes it when it is full.
func (p *packer) store(b []byte) (int, error) {
	if len(p.frame) == 0 {
		p.frame = append(append(p.frame, frameHead...), 0, 0, 0)
	}
	n := min(len(b), rawHeadBytes+blockBytes-len(p.frame))
	if p.frame = append(p.frame, b[:n]...); len(p.frame) < rawHeadBytes+blockBytes {
		return n, nil
	}
	return n, p.flush()
}

// flush writes the raw frame, if there is one.
func (p *packer) flush() error {
	if len(p.frame) == 0 {
		return nil
	}
	const lastRaw = 1 // the lowest bit ends the frame, and the next two say "raw"
	h := (len(p.frame)-rawHeadBytes)<<3 | lastRaw
	copy(p.frame[len(frameHead):], []byte{byte(h), byte(h >> 8), byte(h >> 16)})
	_, err := p.out.Write(p.frame)
	p.frame = p.frame[:0]
	return err
}

// Close ends the stream.
func (p *packer) Close() error {
	if p.err != nil {
		return p.err
	}
	if p.storing {
		return p.flush()
	}
	return p.z.Close()
}
