package results

import (
	"encoding/binary"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Shed returns a copy of a block's count encoded results that fits in limit bytes, or nil if that is impossible. It
// drops the largest results first, so that one caller's large result does not cost the others theirs. It also drops any
// result that would be too large for a block of its own.
func Shed(encoded []byte, count, limit int) (kept []byte) {
	left := limit - count*binary.MaxVarintLen32
	if left < 0 {
		return nil
	}
	list, bySize := make([][]byte, count), make([]int, count)
	it := (&wire.Reply{Count: uint32(count), Results: encoded}).Iter()
	for i := range list {
		list[i], _ = it.Next()
		bySize[i] = i
	}
	slices.SortStableFunc(bySize, func(i, j int) int { return len(list[i]) - len(list[j]) })
	for _, i := range bySize {
		n := len(list[i])
		if left -= n; left < 0 || n > wire.SessionReplyBytesMax {
			list[i] = nil
		}
	}
	for _, result := range list {
		if result == nil {
			kept = append(kept, wire.DroppedResult...)
		} else {
			kept = wire.AppendCommand(kept, result)
		}
	}
	return kept
}
