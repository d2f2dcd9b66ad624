package wire

import (
	"encoding/binary"
	"fmt"
)

// BlockHeaderSize is the size in bytes of a block's header.
const BlockHeaderSize = 32

// Block is a sequence of consecutively numbered commands from one client. It points into the encoded bytes, which the
// client writes once and which are not parsed into commands until Apply. Unless it is a Directive, Session and Count
// determine its meaning:
//
//	Session = 0, Count > 0: anonymous commands; never resent, so applied at most once.
//	Session = 0, Count = 0: opens a session; First is a nonce; the reply carries the new ID.
//	Session > 0, Count > 0: commands First .. First+Count-1 of the session.
//	Session > 0, Count = 0: closes the session.
type Block struct{ b []byte }

// AppendBlockHeader appends the header of a block whose commands take length bytes.
func AppendBlockHeader(dst []byte, session SessionID, first, acked Seq, count, length int) []byte {
	var h [BlockHeaderSize]byte
	PutBlockHeader(h[:], session, first, acked, count, length)
	return append(dst, h[:]...)
}

// PutBlockHeader writes a block's header into the first BlockHeaderSize bytes of p.
func PutBlockHeader(p []byte, session SessionID, first, acked Seq, count, length int) {
	_ = p[BlockHeaderSize-1]
	le.PutUint64(p, uint64(session))
	le.PutUint64(p[8:], uint64(first))
	le.PutUint64(p[16:], uint64(acked))
	le.PutUint32(p[24:], uint32(count))
	le.PutUint32(p[28:], uint32(length))
}

// AppendCommand appends cmd to dst, prefixed with its length as a uvarint.
func AppendCommand(dst, cmd []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(cmd)))
	return append(dst, cmd...)
}

// ParseBlock decodes the block at the start of p and returns it with its size in bytes. It checks the header against
// the limits and the length of p. The commands are checked later, by the iterator during Apply.
func ParseBlock(p []byte) (Block, int, error) {
	if len(p) < BlockHeaderSize {
		return Block{}, 0, fmt.Errorf("%w: block header cut short", ErrFormat)
	}
	switch p[blockKindAt] {
	case 0:
	case fenceKind:
		if !(Block{p}).validFence() {
			return Block{}, 0, fmt.Errorf("%w: block with an invalid fence", ErrFormat)
		}
	default:
		return parseDirective(p)
	}
	count, length := uint32(Block{p}.Count()), le.Uint32(p[28:])
	if count > BlockCommandsMax || length > BlockBytesMax {
		return Block{}, 0, fmt.Errorf("%w: block of %d commands, %d bytes exceeds the limits %d, %d", ErrFormat, count,
			length, BlockCommandsMax, BlockBytesMax)
	}
	if count > length || count == 0 && length != 0 {
		return Block{}, 0, fmt.Errorf("%w: block of %d commands in %d bytes", ErrFormat, count, length)
	}
	if count > 0 && le.Uint64(p) != 0 {
		if first := le.Uint64(p[8:]); first == 0 || first+uint64(count) < first {
			return Block{}, 0, fmt.Errorf("%w: block with first sequence number %d", ErrFormat, first)
		}
	}
	n := BlockHeaderSize + int(length)
	if len(p) < n {
		return Block{}, 0, fmt.Errorf("%w: block of %d bytes cut to %d", ErrFormat, n, len(p))
	}
	return Block{p[:n:n]}, n, nil
}

// Session returns the block's session, or 0 if it has none.
func (b Block) Session() SessionID { return SessionID(le.Uint64(b.b)) }

// First returns the sequence number of the first command.
func (b Block) First() Seq { return Seq(le.Uint64(b.b[8:])) }

// Acked returns the sequence number below which the client has received every reply.
func (b Block) Acked() Seq {
	if b.b[blockKindAt] == fenceKind {
		return b.First() - Seq(le.Uint32(b.b[16:]))
	}
	return Seq(le.Uint64(b.b[16:]))
}

// Count returns the number of commands.
func (b Block) Count() int { return int(le.Uint32(b.b[24:]) & 0xffffff) }

// Bytes returns the complete encoding, header included.
func (b Block) Bytes() []byte { return b.b }

// Commands returns an iterator over the commands.
func (b Block) Commands() CommandIter {
	return CommandIter{p: b.b[BlockHeaderSize:], left: b.Count()}
}

// DroppedResult takes the place of a result that was too large, and of its length, in a Reply with StatusUnknown.
const DroppedResult = "\x80\x00"

// emptyResult is the value that Next returns for an empty result. It is not nil, because nil marks a malformed entry.
var emptyResult = []byte{}

// CommandIter iterates over the commands of a block or the results of a reply. For speed, it advances an offset instead
// of reslicing, which saves three words of memory traffic per command, and Next handles short commands without calling
// another function.
type CommandIter struct {
	p     []byte
	at    int // offset in p of the next command
	left  int
	empty bool // true if all entries are empty and p is unused; see Reply.Empty
	reply bool // the entries are results, so they may be DroppedResult
}

// Next returns the next command, which shares the block's memory. ok is false at the end of the block. If the block is
// malformed, Next returns nil and true for each remaining command, so that every replica sees exactly Count commands.
// An empty command is non-nil.
func (it *CommandIter) Next() (cmd []byte, ok bool) {
	at := it.at
	if it.left > 0 && at < len(it.p) {
		n := int(it.p[at])
		if end := at + 1 + n; n < 0x80 && end <= len(it.p) {
			it.left--
			it.at = end
			return it.p[at+1 : end : end], true
		}
	}
	return it.nextSlow()
}

// nextSlow is the slow path of Next. It handles everything except a well-formed command shorter than 128 bytes.
func (it *CommandIter) nextSlow() (cmd []byte, ok bool) {
	if it.left == 0 {
		return nil, false
	}
	it.left--
	if it.empty {
		return emptyResult, true
	}
	rest := it.p[it.at:]
	n, w := binary.Uvarint(rest)
	if w <= 0 || n > uint64(len(rest)-w) {
		it.at = len(it.p)
		return nil, true
	}
	it.at += w + int(n)
	if it.reply && string(rest[:w]) == DroppedResult {
		return nil, true
	}
	return rest[w : w+int(n) : w+int(n)], true
}
