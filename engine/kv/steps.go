package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// Prefix deletion, compaction and expiry may concern any number of keys, so each command does only one step. The steps
// in one call of Apply share workMax units of work. A key costs one, and one more for each workBytes of its record.
// The proposer can ask for a smaller step; see package upkeep.
const (
	workMax   = 4096
	workBytes = 2048
)

// AppendDeletePrefix appends a command that deletes some of the keys that start with prefix, in key order, beginning at
// the key from. Decode its result with DecodeStep, and repeat it from Step.Next as long as Step.More is set. It
// leaves the keys that start with "\xff\xff", among which the store keeps its idempotency records.
func AppendDeletePrefix(dst, prefix, from []byte) []byte {
	return append(appendKey(dst, OpDeletePrefix, prefix), from...)
}

// AppendCompact appends a command that purges some of the deleted keys. Decode its result with DecodeStep.
func AppendCompact(dst []byte) []byte { return appendKey(dst, OpCompact, nil) }

// Step is the result of a prefix deletion or a compaction.
type Step struct {
	Keys uint64 // the number of keys that were deleted or purged, which may be 0 even if More is set
	More bool
	Next []byte // where a prefix deletion continues; aliases the result
}

// DecodeStep decodes a result whose status is StatusOK. After StatusTooLarge, repeat the command.
func DecodeStep(r Result) (Step, error) {
	if r.Status != StatusOK || len(r.Value) == 0 {
		return Step{}, fmt.Errorf("%w: not the result of a step (%v)", ErrMalformed, r.Status)
	}
	return Step{r.Version, r.Value[0] != 0, r.Value[1:]}, nil
}

func appendStep(dst []byte, number uint64, more bool) []byte {
	return append(appendResult(dst, StatusOK, number), byte(btoi(more)))
}

// runSized executes a step that has a header.
func (x *executor) runSized(dst []byte, c *Command) []byte {
	start := len(dst)
	x.header = c.step
	x.handled = 0
	dst = x.run(dst, c)
	x.header = upkeep.Header{}
	if Status(dst[start]) != StatusOK {
		return dst
	}
	return upkeep.Trailer{Keys: x.handled, Created: uint32(x.nextRow)}.Append(dst)
}

// step calls fn for the first keys that seq yields, until within returns false or the work is used up. It returns their
// number, and the next key, which is nil only if there is none.
func (x *executor) step(seq iter.Seq[record], within func(record) bool, fn func(key []byte)) (n uint64, next []byte) {
	var keys []byte
	size := uint64(cmp.Or(x.header.Keys, workMax))
	for r := range seq {
		if !within(r) {
			break
		}
		if x.work <= 0 || n == size {
			next = append([]byte{}, r.key()...)
			break
		}
		x.store.remember(r)
		keys = append(binary.AppendUvarint(keys, uint64(r.keyLen())), r.key()...)
		n, x.work = n+1, x.work-1-(r.keyLen()+r.valueLen())/workBytes
	}
	for key, rest, ok := cutBytes(keys); ok && x.err == nil; key, rest, ok = cutBytes(rest) {
		fn(key)
	}
	x.handled = int(n)
	return n, next
}

func (x *executor) deletePrefix(dst, prefix, from []byte) []byte {
	if x.left <= KeyBytesMax {
		return appendResult(dst, StatusTooLarge, 0)
	}
	from = slices.MaxFunc([][]byte{from, prefix, x.header.From}, bytes.Compare)
	// The in-memory store sorts its keys on demand. How far it has got differs between replicas and must not affect the
	// result, so they all take as many steps as the slowest could need.
	if x.unsorted > 0 && x.work > 0 {
		n := min(x.unsorted, uint64(x.work)*orderStep/workMax)
		x.store.sort(false, int(n))
		x.unsorted, x.work = x.unsorted-n, x.work-int(n*workMax/orderStep)
	}
	deleted, next := uint64(0), append([]byte{}, from...)
	if x.unsorted == 0 {
		within := func(r record) bool { return bytes.HasPrefix(r.key(), prefix) && string(r.key()) < reserved }
		_, next = x.step(x.store.keys(from, false), within, func(key []byte) {
			if r := x.peekCurrent(key); r != nil && r.present() {
				x.change(r, key, nil, false, 0)
				deleted++
				if x.strict() { // on disk, a deleted key takes more space than a short value
					x.compactKey(key)
				}
			}
		})
	}
	x.left -= len(next)
	return append(appendStep(dst, deleted, next != nil), next...)
}

func (x *executor) compact(dst []byte) []byte {
	n, next := x.step(x.store.deleted(), func(record) bool { return true }, x.compactKey)
	return appendStep(dst, n, next != nil)
}

// compactKey purges a deleted key. The floor keeps its version from being used again.
func (x *executor) compactKey(key []byte) {
	if r := x.store.lookupDeleted(key); r != nil {
		x.floor = max(x.floor, r.version())
		x.floorSlot = max(x.floorSlot, uint64(r.slot()))
		x.purgeRecord(r)
	}
}

// purgeRecord forgets a deleted key, whose record the store has just returned.
func (x *executor) purgeRecord(r record) {
	x.add(r.key(), 0, 0, subtract)
	x.rows--
	x.unsorted = min(x.unsorted, x.rows)
	x.store.purge(r)
}
