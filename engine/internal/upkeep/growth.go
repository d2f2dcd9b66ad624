package upkeep

import "encoding/binary"

// Bounded is a store that refuses to grow once it has reached its ceiling. The leader sets that while the nodes are short
// of memory or disk space; see package headroom.
type Bounded interface{ Growth() Growth }

// BoundedStore returns the Bounded for one of the stores of package kv, which sets it, and nil for any other type. It is
// not a method, because a user's type that embeds a store would inherit that, and may have its own meaning for OpCeiling.
var BoundedStore = func(machine any) Bounded { return nil }

// BoundedOf returns the Bounded for a state machine, or nil.
func BoundedOf(machine any) Bounded {
	if b, ok := machine.(Bounded); ok {
		return b
	}
	return BoundedStore(machine)
}

// Growth is the engine's access to a Bounded store. Only the applier may use it.
type Growth interface {
	// Ceiling returns the limit on api.StateSize.Bytes, or 0 if there is none.
	Ceiling() uint64

	// ReceiptLists returns the number of records that hold receipts of idempotency keys. api.StateSize leaves them out.
	ReceiptLists() uint64

	// ReceiptMemory returns the bytes of the receipts in those records. It is 0 for a store on disk.
	ReceiptMemory() uint64

	// SaveMemory sets whether the process lacks the memory for a copy of the state. If so, the store takes a short step to
	// free what deletions have left, and reports whether it has. The replicated state does not change.
	SaveMemory(tight bool) (worked bool)

	// Unsorted returns the most keys that the store would have to sort before it could list any.
	Unsorted() int

	// Sort sorts up to that many of them. The replicated state does not change.
	Sort(keys int)

	// UseProposer lets any replica of the store send commands. propose must not block, and may lose a command.
	UseProposer(propose func(cmd []byte))
}

// Strict is a bit in a ceiling. The store then also refuses to overwrite a long value unless that halves it, because on disk
// the old value stays until it is collected. A prefix deletion also purges its keys.
const Strict = 1 << 62

// OpCeiling is the first byte of the command that sets the ceiling.
const OpCeiling = 17

// AppendCeiling appends that command.
func AppendCeiling(dst []byte, bytes uint64) []byte {
	return binary.AppendUvarint(append(dst, OpCeiling, 0), bytes)
}

// OpPurgeReceipts is the first byte of the command that purges the lists whose receipts are all old, in one of
// ReceiptParts parts of the store.
const (
	OpPurgeReceipts = 18
	ReceiptParts    = 64
)

// AppendPurgeReceipts appends that command. now is in seconds since 1970.
func AppendPurgeReceipts(dst []byte, part int, now int64) []byte {
	return binary.AppendUvarint(append(dst, OpPurgeReceipts, 0, byte(part)), uint64(now))
}

// PurgedMost reports whether that command, which had the given result, has purged most lists of its part. A hash assigns
// the lists, so the other parts are alike.
func PurgedMost(result []byte) bool { return len(result) > 0 && result[len(result)-1] == 1 }
