package wire

import (
	"fmt"
	"iter"

	"github.com/klauspost/compress/s2"
)

// BatchHeaderSize is the size in bytes of a batch's header.
const BatchHeaderSize = 16

// Kinds of batches.
const (
	BatchNoop    = 0 // fills a gap in the log; has no blocks
	BatchBlocks  = 1
	BatchTagged  = 2 // blocks followed by a tag that is unique to the proposal
	BatchMembers = 3 // a membership change; has no blocks
)

// Compression formats of a batch's payload.
const (
	CompressNone = 0
	CompressS2   = 1
)

// Batch is the value of one slot, or a consecutive range of that value's blocks (see Run). It shares the memory that it
// was parsed from. The zero Batch represents no batch; see IsZero.
type Batch struct {
	enc        []byte // header and payload; nil if the batch was made by Run
	payload    []byte // the concatenated blocks, possibly s2-compressed
	blocks     uint32
	commands   uint32
	kind       uint8
	compressed bool
	level      uint8
	version    int32
}

// TagSize is the size in bytes of the tag that follows the blocks of a tagged batch.
const TagSize = 8

// tagNodeShift is the bit position of the proposer's number within a tag. The lower bits hold a counter.
const tagNodeShift = 56

// TagBatch adds a non-zero tag to the batch of blocks in the unsealed Accept frame f. In modes where any node may
// propose, two nodes can propose identical bytes for the same slot on behalf of different clients. The tag lets each
// node tell whether the chosen value is its own.
func TagBatch(f *Buffer, tag uint64) {
	if p := f.Bytes()[AcceptHeadroom:]; p[0] != BatchBlocks || tag == 0 {
		panic(fmt.Sprintf("BUG: wire: tag %d for a batch of kind %d", tag, p[0]))
	}
	le.PutUint64(f.Extend(TagSize), tag)
	f.Bytes()[AcceptHeadroom] = BatchTagged
}

// PutBatchHeader writes a batch header into the first BatchHeaderSize bytes of p. raw and stored are the payload's
// sizes before and after compression, excluding the header.
func PutBatchHeader(p []byte, kind, compression uint8, blocks, commands, raw, stored int) {
	_ = p[BatchHeaderSize-1]
	if uint(blocks) > BatchBlocksMax || uint(commands) > BatchBytesMax || uint(raw) > BatchBytesMax ||
		uint(stored) > uint(raw) {
		panic(fmt.Sprintf("BUG: wire: batch of %d blocks, %d commands, %d bytes in %d", blocks, commands, raw, stored))
	}
	p[0], p[1] = kind, compression
	le.PutUint16(p[2:], uint16(blocks))
	le.PutUint32(p[4:], uint32(commands))
	le.PutUint32(p[8:], uint32(raw))
	le.PutUint32(p[12:], uint32(stored))
}

// AppendNoop appends a no-op batch, which fills a gap in the log.
func AppendNoop(dst []byte) []byte {
	var h [BatchHeaderSize]byte
	PutBatchHeader(h[:], BatchNoop, CompressNone, 0, 0, 0, 0)
	return append(dst, h[:]...)
}

// ParseBatch decodes p, which must hold exactly one batch. It validates the header and the limits and, if the batch is
// not compressed, each block's header. It does not look at individual commands.
func ParseBatch(p []byte) (Batch, error) {
	if len(p) < BatchHeaderSize || p[0] == BatchTagged && len(p) < BatchHeaderSize+TagSize {
		return Batch{}, fmt.Errorf("%w: batch header cut short", ErrFormat)
	}
	b := viewBatch(p)
	raw, stored := int64(le.Uint32(p[8:])), int64(le.Uint32(p[12:]))
	if stored != int64(len(b.payload)) {
		return Batch{}, fmt.Errorf("%w: batch header declares %d bytes, but the payload has %d", ErrFormat, stored,
			len(b.payload))
	}
	if raw > BatchBytesMax {
		return Batch{}, fmt.Errorf("%w: batch of %d bytes exceeds the limit %d", ErrFormat, raw, BatchBytesMax)
	}
	// Each block needs a header and each command at least one byte, so the uncompressed size limits both counts. That
	// size is also the most that decompression may allocate.
	if int64(b.blocks)*BlockHeaderSize+int64(b.commands) > raw {
		return Batch{}, fmt.Errorf("%w: %d blocks and %d commands cannot fit in %d bytes", ErrFormat, b.blocks,
			b.commands, raw)
	}
	var err error
	switch compression := p[1]; {
	case b.kind == BatchNoop:
		if compression != CompressNone || raw != 0 || stored != 0 {
			err = fmt.Errorf("%w: no-op batch with content", ErrFormat)
		}
	case b.kind == BatchMembers:
		if compression != CompressNone || raw != stored {
			err = fmt.Errorf("%w: membership change has raw size %d and stored size %d", ErrFormat, raw, stored)
		} else {
			err = b.checkChange()
		}
	case b.kind != BatchBlocks && b.kind != BatchTagged || b.blocks == 0 || b.kind == BatchTagged && b.Tag() == 0:
		err = fmt.Errorf("%w: batch of kind %d with %d blocks", ErrFormat, b.kind, b.blocks)
	case compression == CompressNone:
		if raw != stored {
			err = fmt.Errorf("%w: uncompressed batch has raw size %d but stored size %d", ErrFormat, raw, stored)
		} else {
			err = b.checkBlocks()
		}
	case compression == CompressS2:
		if n, e := s2.DecodedLen(b.payload); e != nil || int64(n) != raw || stored >= raw {
			err = fmt.Errorf("%w: compressed batch of %d bytes does not match its raw size %d", ErrFormat, stored, raw)
		}
	default:
		err = fmt.Errorf("%w: unknown batch compression %d", ErrFormat, compression)
	}
	if err != nil {
		return Batch{}, err
	}
	return b, nil
}

// viewBatch returns the batch in p without validating it.
func viewBatch(p []byte) Batch {
	p = p[:len(p):len(p)]
	end := len(p)
	if p[0] == BatchTagged {
		end -= TagSize
	}
	return Batch{
		enc: p, payload: p[BatchHeaderSize:end:end], kind: p[0], compressed: p[1] != CompressNone,
		blocks: uint32(le.Uint16(p[2:])), commands: le.Uint32(p[4:]),
	}
}

// checkBlocks verifies that the payload holds exactly the number of blocks and commands that the header declares. The
// command count cannot overflow, because each command takes at least one byte.
func (b Batch) checkBlocks() error {
	rest, commands := b.payload, uint32(0)
	for range b.blocks {
		blk, n, err := ParseBlock(rest)
		if err != nil {
			return err
		}
		commands += uint32(blk.Count())
		rest = rest[n:]
	}
	if len(rest) != 0 || commands != b.commands {
		return fmt.Errorf("%w: batch header disagrees with its blocks", ErrFormat)
	}
	return nil
}

// IsZero reports whether b is the zero Batch.
func (b Batch) IsZero() bool { return b.enc == nil && b.payload == nil && b.kind == 0 }

// IsNoop reports whether b is a no-op, which only fills a gap in the log.
func (b Batch) IsNoop() bool { return b.kind == BatchNoop }

// Tag returns the batch's tag, or 0 if it has none.
func (b Batch) Tag() uint64 {
	if b.kind != BatchTagged || b.enc == nil {
		return 0
	}
	return le.Uint64(b.enc[len(b.enc)-TagSize:])
}

// Compressed reports whether the batch is compressed. If so, call Plain before Blocks.
func (b Batch) Compressed() bool { return b.compressed }

// BlockCount returns the number of blocks.
func (b Batch) BlockCount() int { return int(b.blocks) }

// Commands returns the number of commands in all blocks.
func (b Batch) Commands() int { return int(b.commands) }

// RawLen returns the uncompressed size of the blocks, in bytes.
func (b Batch) RawLen() int {
	if b.compressed {
		return int(le.Uint32(b.enc[8:]))
	}
	return len(b.payload)
}

// Bytes returns the complete encoding, as it appears in an Accept frame. It returns nil for a batch made by Run.
func (b Batch) Bytes() []byte { return b.enc }

// Payload returns the concatenated blocks, still compressed if the batch is compressed.
func (b Batch) Payload() []byte { return b.payload }

// Plain returns the uncompressed batch. It decompresses into buf if necessary, and otherwise returns b itself. The
// result is valid as long as both b and buf are. Errors depend only on the batch's bytes, so every replica gets the
// same error.
func (b Batch) Plain(buf *Buffer) (Batch, error) {
	if !b.compressed {
		return b, nil
	}
	buf.SetBytes(buf.Bytes()[:0])
	dst := buf.Extend(b.RawLen())
	out, err := s2.Decode(dst[:0], b.payload)
	if err != nil || len(out) != len(dst) || &out[0] != &dst[0] {
		return Batch{}, fmt.Errorf("%w: compressed batch does not decode", ErrFormat)
	}
	plain := Run(dst, b.BlockCount(), b.Commands())
	if err := plain.checkBlocks(); err != nil {
		return Batch{}, err
	}
	return plain, nil
}

// Run returns an uncompressed batch over payload, which holds count concatenated blocks with the given total number of
// commands. The engine uses it to pass a state machine the parts of a batch that lie between duplicate blocks.
func Run(payload []byte, count, commands int) Batch {
	return Batch{payload: payload, blocks: uint32(count), commands: uint32(commands), kind: BatchBlocks}
}

// Level returns the level with which the leader has marked the batch's slot, or 0; see DirectiveLevels. It is set only in a
// batch that the engine passes to a state machine.
func (b Batch) Level() uint8 { return b.level }

// WithLevel returns b with the given Level. A state machine that builds a batch for another must pass on the level.
func (b Batch) WithLevel(level uint8) Batch {
	b.level = level
	return b
}

// Version returns the version of the state machine that is in force for the batch; see engine.Config.StateMachineVersion.
// It is set only in a batch that the engine passes to a state machine.
func (b Batch) Version() int { return int(b.version) }

// WithVersion returns b with the given Version. A state machine that builds a batch for another must pass on the version.
func (b Batch) WithVersion(version int) Batch {
	b.version = int32(version)
	return b
}

// Blocks returns an iterator over the blocks. It panics if the batch is compressed.
func (b Batch) Blocks() BlockIter {
	if b.compressed {
		panic("BUG: wire: Blocks of a compressed batch")
	}
	return BlockIter{rest: b.payload, left: int(b.blocks)}
}

// All returns an iterator over the commands in all blocks of an uncompressed batch. Each command shares the batch's
// memory. A malformed command is yielded as nil; an empty command is non-nil.
func (b Batch) All() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for blocks := b.Blocks(); ; {
			blk, ok := blocks.Next()
			if !ok {
				return
			}
			for cmds := blk.Commands(); ; {
				cmd, ok := cmds.Next()
				if !ok {
					break
				}
				if !yield(cmd) {
					return
				}
			}
		}
	}
}

// BlockIter iterates over the blocks of a batch.
type BlockIter struct {
	rest []byte
	left int
}

// Next returns the next block; ok is false at the end.
func (it *BlockIter) Next() (blk Block, ok bool) {
	if it.left == 0 {
		return Block{}, false
	}
	it.left--
	n := BlockHeaderSize + int(le.Uint32(it.rest[28:]))
	blk = Block{it.rest[:n:n]} // ParseBatch or Plain has checked the lengths; Run trusts its caller
	it.rest = it.rest[n:]
	return blk, true
}

// CompressInto appends the s2-compressed form of src to dst if it is smaller than src, and reports whether it did. It
// never allocates: if dst has less than s2.MaxEncodedLen(len(src)) bytes of spare capacity, it does not compress.
func CompressInto(dst, src []byte) (out []byte, ok bool) {
	n := s2.MaxEncodedLen(len(src))
	if n < 0 || cap(dst)-len(dst) < n {
		return dst, false
	}
	enc := s2.EncodeSnappy(dst[len(dst):len(dst)+n], src)
	if len(enc) >= len(src) {
		return dst, false
	}
	return dst[:len(dst)+len(enc)], true
}
