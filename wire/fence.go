package wire

import (
	"fmt"
	"math"
)

// fenceKind marks a block of commands that has a fence. It shares its byte with the DirectiveKinds.
const fenceKind = 0x80

// Fence returns the block's fence, or 0 if it has none. Once the log has this block, the session executes no block that
// starts below the fence. Unlike Acked, a fence keeps the replies of the blocks that were executed in time.
//
// A block that it stops gets StatusExpired with a Slot, which proves that no copy of that block is ever executed.
func (b Block) Fence() Seq {
	if b.b[blockKindAt] != fenceKind {
		return 0
	}
	return b.First() - Seq(le.Uint32(b.b[20:]))
}

// PutBlockFence adds a fence to the header that PutBlockHeader has written to p. It panics unless acked < fence <= first.
// Only the engine may propose such a block, from level 3 on.
func PutBlockFence(p []byte, fence Seq) {
	first, acked := Block{p}.First(), Block{p}.Acked()
	if fence <= acked || fence > first || first-acked > math.MaxUint32 {
		panic(fmt.Sprintf("BUG: wire: fence %d in block %d, which acknowledges %d", fence, first, acked))
	}
	le.PutUint32(p[16:], uint32(first-acked))
	le.PutUint32(p[20:], uint32(first-fence))
	p[blockKindAt] = fenceKind
}

func (b Block) validFence() bool {
	return b.Session() != 0 && b.Count() != 0 && b.Acked() < b.Fence() && b.Fence() <= b.First()
}
