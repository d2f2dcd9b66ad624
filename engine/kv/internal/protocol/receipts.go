package protocol

import "encoding/binary"

// This file decides when the receipt of an idempotency key may be dropped. Package kv describes the
// layout of the lists of receipts.
//
// A receipt has the time of its writer's clock, which may be far ahead. A list is in the order of execution, so such a
// receipt is at least as old as the next one with a plausible time. No time is ever corrected, because the clock that
// is wrong may be the reader's.

// The layout and the limits of a list.
const (
	ReceiptBytes  = 49 // of one receipt
	ReceiptTimeAt = 24 // the offset of its time

	ReceiptsMax         = 64
	ReceiptListBytesMax = 2 * ReceiptsMax * ReceiptBytes // a list exceeds ReceiptsMax only by the receipts of one multi, and by markers
	ReceiptMinAge       = 10 * 60                        // a list drops a receipt only beyond this age, in seconds

	// ReceiptKept is the length up to which a list keeps even old receipts. A writer whose clock is ahead takes all of them for
	// old, and must not drop one that is about to be needed.
	ReceiptKept = 4

	skewMax = 60 // a time that is more seconds ahead is not plausible
)

func age(receipt []byte, now int64) int64 {
	return now - int64(binary.LittleEndian.Uint64(receipt[ReceiptTimeAt:]))
}

// plausible returns list from its first receipt with a plausible time on.
func plausible(list []byte, now int64) []byte {
	for len(list) > 0 && age(list, now) < -skewMax {
		list = list[ReceiptBytes:]
	}
	return list
}

// TrimReceipts drops old receipts until list has fewer than keep, and reports whether it has space for another. If
// trustClocks is set, it takes every time as correct, as a store below level 3 must.
func TrimReceipts(list []byte, keep int, now int64, trustClocks bool) (rest []byte, ok bool) {
	for ; len(list) >= keep*ReceiptBytes; list = list[ReceiptBytes:] {
		dated := list
		if !trustClocks {
			dated = plausible(list, now)
		}
		if len(dated) == 0 || age(dated, now) <= ReceiptMinAge {
			break
		}
	}
	return list, len(list) < ReceiptsMax*ReceiptBytes
}

// ReceiptIsOld reports whether every receipt of list is beyond ReceiptMinAge.
func ReceiptIsOld(list []byte, now int64) bool {
	for ; len(list) >= ReceiptBytes; list = list[ReceiptBytes:] {
		if age(list, now) <= ReceiptMinAge {
			return false
		}
	}
	return true
}

// NeedsReceiptMarker reports whether a list for which TrimReceipts has failed has no plausible time. Without a marker,
// it would stay full until the wrong times have passed.
func NeedsReceiptMarker(list []byte, now int64) bool {
	return len(list) < ReceiptListBytesMax && len(plausible(list, now)) == 0
}

// AppendReceiptMarker appends a receipt that has only a time.
func AppendReceiptMarker(list []byte, now int64) []byte {
	var marker [ReceiptBytes]byte
	binary.LittleEndian.PutUint64(marker[ReceiptTimeAt:], uint64(now))
	return append(list, marker[:]...)
}
