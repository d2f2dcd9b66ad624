package snapshot

import (
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// packer writes a snapshot body as a zstd stream, but compresses only data that shrinks to half its size or less. Short
// rows of random bytes shrink by only a third, and compressing them takes several times as long as all other work on a
// snapshot.
//
// The packer measures the compression ratio over each sample of sampleBytes. If a sample does not shrink enough, the
// packer ends the zstd frame and stores the next storeBytes uncompressed, in frames of one raw block each (RFC 8878,
// section 3.1.1.2), which every decoder can read. Then it tries compression again. The output depends only on the
// body's bytes.
type packer struct {
	z   *zstd.Encoder
	out countingWriter

	storing bool
	left    int    // bytes left in the current sample or uncompressed run
	sampled uint64 // the value of out.n when the current sample began
	frame   []byte // the uncompressed frame being filled, including its header
	err     error  // the first error, kept because the body function may ignore it
}

const (
	sampleBytes = 256 << 10
	storeBytes  = 8 << 20
	blockBytes  = 128 << 10 // the maximum size of a zstd block

	rawHeadBytes = len(frameHead) + 3 // frame header plus block header
)

// frameHead is the header of a zstd frame that has no content size and no checksum. It consists of the magic number,
// empty flags, and a window size of WindowBytes.
const frameHead = "\x28\xb5\x2f\xfd\x00\x50"

// packers holds idle packers. A packer's buffers are several zstd windows large, and allocating them costs more than
// writing a small snapshot.
var packers = sync.Pool{New: func() any {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(WindowBytes), zstd.WithZeroFrames(true))
	if err != nil {
		panic("BUG: snapshot: encoder options: " + err.Error())
	}
	return &packer{z: z}
}}

// newPacker returns a packer that writes a new stream to w. The caller must release it.
func newPacker(w io.Writer) *packer {
	p := packers.Get().(*packer)
	p.out, p.err = countingWriter{w: w}, nil
	p.compress()
	return p
}

func (p *packer) release() {
	p.out.w = nil // a pooled packer must not keep the file alive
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

// decide chooses whether to compress the next bytes. At the end of a sample the encoder has no buffered input, because
// sampleBytes is a multiple of its block size, so out.n reflects the entire sample.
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

// store appends as much of b as fits to the uncompressed frame, and writes the frame once it is full.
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

// flush writes the pending uncompressed frame, if there is one.
func (p *packer) flush() error {
	if len(p.frame) == 0 {
		return nil
	}
	const lastRaw = 1 // bit 0 marks the frame's last block; bits 1 and 2 are zero for a raw block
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
