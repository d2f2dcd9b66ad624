package kv

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
	"github.com/paxbench/paxbench/wire"
)

// The store remembers idempotency keys in 65,536 reserved keys, each of which holds a list of receipts, oldest first.
// Stores and old logs hold such lists, so the layout must never change:
//
//	key      0xff 0xff | bytes 16 and 17 of the SHA-256 of the idempotency key
//	receipt  its bytes 0 to 15 | 8 bytes of the command's SHA-256 | seconds since 1970 i64 | status u8 | version u64 |
//	         8 bytes of the result's value
//
// The receipt of a multi has the length of the result's value in place of the version. That value follows in as many
// more receipts as it needs, where it takes every field but the time.
const (
	receiptBytes = protocol.ReceiptBytes
	requestAt    = 16 // offsets in a receipt
	timeAt       = protocol.ReceiptTimeAt
	resultAt     = 32

	receiptValuesMax = 256 // the longest result of a multi that is kept with all values
)

func holdsReceipts(key []byte) bool { return len(key) == 4 && key[0] == 0xff && key[1] == 0xff }

// AppendOnce appends a command that executes the write cmd, unless the store remembers the idempotency key id. If it
// does, the result is the first one again, or StatusReused if cmd differs. The store remembers an id for at least 10
// minutes, measured between the times now of the callers. If that leaves no space for id, the result is StatusBusy.
// A time that is far ahead does not keep its id for longer than the ids that follow it.
// The cluster's time counts too while a voter is short of memory or disk space. Package kvclient passes
// that time as now, so that no single clock can shorten the 10 minutes.
//
// A repeated result leaves out the value that a cas found. If the result of a multi exceeds 256 bytes, the repetition
// has StatusTooLarge in place of each value that is longer than 8 bytes.
func AppendOnce(dst []byte, id string, now time.Time, cmd []byte) []byte {
	idSum, cmdSum := sha256.Sum256([]byte(id)), sha256.Sum256(cmd)
	dst = appendKey(dst, OpOnce, []byte{0xff, 0xff, idSum[16], idSum[17]})
	dst = append(append(dst, idSum[:requestAt]...), cmdSum[:timeAt-requestAt]...)
	return append(le.AppendUint64(dst, uint64(now.Unix())), cmd...)
}

// UseQuorumTime is for the engine, which gives the store the time of a majority's clocks.
func (x *executor) UseQuorumTime(now func() (unixNano int64, ok bool)) { x.quorumTime = now }

// appendTime answers protocol.QueryTime.
func (x *executor) appendTime(dst []byte) []byte {
	if x.quorumTime == nil {
		return binary.AppendVarint(dst, time.Now().Unix())
	}
	now, ok := x.quorumTime()
	if !ok {
		return dst
	}
	return binary.AppendVarint(dst, now/int64(time.Second))
}

// once executes a command made by AppendOnce.
func (x *executor) once(dst []byte, c *Command) []byte {
	var inner Command
	inner.decode(c.Value)
	request, list := c.Old, x.visible(x.current(c.Key)).value
	list = list[:len(list)/receiptBytes*receiptBytes]
	for p := list; len(p) > 0; p = p[receiptBytes:] {
		if [requestAt]byte(p) == [requestAt]byte(request) {
			if [timeAt]byte(p) != [timeAt]byte(request) {
				return appendResult(dst, StatusReused, 0)
			}
			return x.repeat(dst, &inner, p)
		}
	}
	now := int64(le.Uint64(request[timeAt:]))
	list, ok := protocol.TrimReceipts(list, x.receiptsKept(), now, x.trustsClocks())
	if !ok {
		if !x.trustsClocks() && protocol.NeedsReceiptMarker(list, now) {
			x.list = protocol.AppendReceiptMarker(append(x.list[:0], list...), now)
			x.change(x.peekCurrent(c.Key), c.Key, x.list, true, 0)
		}
		return appendResult(dst, StatusBusy, 0)
	}
	x.list = append(append(x.list[:0], list...), request...)
	start := len(dst)
	dst = x.run(dst, &inner)
	r, _ := DecodeResult(dst[start:])
	if r.Status == StatusTooLarge && inner.Op == OpCAS && r.Version > 0 {
		r.Status = StatusMismatch
	} else if r.Status == StatusTooLarge || r.Status == StatusQuota {
		return dst // not executed, so a repetition may still succeed
	}
	var rest []byte
	if inner.Op == OpMulti {
		rest = x.shorten(r.Value)
		r.Version = uint64(len(rest))
	}
	var value [8]byte
	copy(value[:], r.Value)
	x.list = append(le.AppendUint64(append(x.list, byte(r.Status)), r.Version), value[:]...)
	for len(rest) > 0 {
		var p [receiptBytes]byte
		copy(p[timeAt:], request[timeAt:])
		rest = rest[copy(p[:timeAt], rest):]
		rest = rest[copy(p[resultAt:], rest):]
		x.list = append(x.list, p[:]...)
	}
	x.change(x.peekCurrent(c.Key), c.Key, x.list, true, 0)
	return dst
}

// purgeReceipts executes upkeep.OpPurgeReceipts.
func (x *executor) purgeReceipts(dst []byte, part uint64, now int64) []byte {
	const lists = 1 << 16 / upkeep.ReceiptParts
	var purged, kept uint64
	key := []byte(reserved + "..")
	for i := range uint64(lists) {
		binary.BigEndian.PutUint16(key[len(reserved):], uint16(part*lists+i))
		r := x.store.lookup(key)
		if r == nil || r.valueLen() == 0 {
			continue
		}
		if !protocol.ReceiptIsOld(r.value(), now) {
			kept++
			continue
		}
		// The record stays, because removing it would raise the floor.
		x.change(r, key, nil, true, 0)
		purged++
	}
	return appendStep(dst, purged, purged > kept)
}

// shorten returns the results of a multi's commands as a receipt keeps them.
func (x *executor) shorten(results []byte) []byte {
	if len(results) <= receiptValuesMax {
		return results
	}
	x.part = append(x.part[:0], results[0]) // their number, which is at most MultiMax
	for one, rest, ok := cutBytes(results[1:]); ok; one, rest, ok = cutBytes(rest) {
		if r, _ := DecodeResult(one); len(r.Value) > 8 {
			one = appendResult(make([]byte, 0, 1+binary.MaxVarintLen64), StatusTooLarge, r.Version)
		}
		x.part = wire.AppendCommand(x.part, one)
	}
	return x.part
}

// repeat appends the first result of c again. list starts with its receipt.
func (x *executor) repeat(dst []byte, c *Command, list []byte) []byte {
	status, version, value := Status(list[resultAt]), le.Uint64(list[resultAt+1:]), list[receiptBytes-8:receiptBytes]
	switch {
	case c.Op == OpIncr && status == StatusOK:
		return append(appendResult(dst, status, version), value...)
	case c.Op == OpDeletePrefix:
		return x.returning(dst, status, &item{version: version, value: append(append(x.part[:0], value[0]), c.Value...)})
	case c.Op == OpMulti:
		x.part = x.part[:0]
		for p := list[receiptBytes:]; len(p) > 0 && uint64(len(x.part)) < version; p = p[receiptBytes:] {
			x.part = append(append(x.part, p[:timeAt]...), p[resultAt:receiptBytes]...)
		}
		return x.returning(dst, status, &item{value: x.part[:min(version, uint64(len(x.part)))]})
	}
	return appendResult(dst, status, version)
}
