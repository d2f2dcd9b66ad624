// Package receipts decides when the receipt of an idempotency key may be dropped. Package kv describes the
// layout of the lists of receipts.
//
// A receipt has the time of its writer's clock, which may be far ahead. A list is in the order of execution, so such a
// receipt is at least as old as the next one with a plausible time. No time is ever corrected, because the clock that
// is wrong may be the reader's.
package receipts

import "encoding/binary"

// The layout and the limits of a list.
const (
	Bytes  = 49 // of one receipt
	TimeAt = 24 // the offset of its time

	Max          = 64
	ListBytesMax = 2 * Max * Bytes // a list exceeds Max only by the receipts of one multi, and by markers
	MinAge       = 10 * 60         // a list drops a receipt only beyond this age, in seconds

	// Kept is the length up to which a list keeps even old receipts. A writer whose clock is ahead takes all of them for
	// old, and must not drop one that is about to be needed.
	Kept = 4

	skewMax = 60 // a time that is more seconds ahead is not plausible
)

func age(receipt []byte, now int64) int64 {
	return now - int64(binary.LittleEndian.Uint64(receipt[TimeAt:]))
}

// plausible returns list from its first receipt with a plausible time on.
func plausible(list []byte, now int64) []byte {
	for len(list) > 0 && age(list, now) < -skewMax {
		list = list[Bytes:]
	}
	return list
}

// Trim drops old receipts until list has fewer than keep, and reports whether it has space for another. If trustClocks is
// set, it takes every time as correct, as a store below level 3 must.
func Trim(list []byte, keep int, now int64, trustClocks bool) (rest []byte, ok bool) {
	for ; len(list) >= keep*Bytes; list = list[Bytes:] {
		dated := list
		if !trustClocks {
			dated = plausible(list, now)
		}
		if len(dated) == 0 || age(dated, now) <= MinAge {
			break
		}
	}
	return list, len(list) < Max*Bytes
}

// Old reports whether every receipt of list is beyond MinAge.
func Old(list []byte, now int64) bool {
	for ; len(list) >= Bytes; list = list[Bytes:] {
		if age(list, now) <= MinAge {
			return false
		}
	}
	return true
}

// NeedsMarker reports whether a list for which Trim has failed has no plausible time. Without a marker, it would stay
// full until the wrong times have passed.
func NeedsMarker(list []byte, now int64) bool {
	return len(list) < ListBytesMax && len(plausible(list, now)) == 0
}

// AppendMarker appends a receipt that has only a time.
func AppendMarker(list []byte, now int64) []byte {
	var marker [Bytes]byte
	binary.LittleEndian.PutUint64(marker[TimeAt:], uint64(now))
	return append(list, marker[:]...)
}
