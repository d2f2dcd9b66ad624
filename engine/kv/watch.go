package kv

import (
	"cmp"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
)

// queryChanges answers the queries of watches.
func (x *executor) queryChanges(dst, req []byte) ([]byte, error) {
	var q protocol.WatchRequest
	if !q.Decode(req) {
		return dst, ErrQuery
	}
	f := x.feeds.open(q.FeedPrefix(), x.slot)
	if f == nil {
		return dst, upkeep.ErrTooManyWatches
	}
	_, start := f.after(q.Slot)
	lost := q.Slot < f.from || q.Slot > x.slot || q.Skip > uint64(len(f.rows)-start)
	a := protocol.WatchAnswer{Position: protocol.Position{Slot: x.slot}}
	switch {
	case req[0] == protocol.WatchAwait && !lost && start == len(f.rows):
		if f.news == nil {
			f.news = make(chan struct{})
		}
		return dst, upkeep.NewsPending(f.news)
	case req[0] == protocol.WatchAwait:
		return dst, nil
	case lost:
		a.Status = protocol.WatchLost
	case q.Listing && x.floorSlot > uint64(q.Since):
		a.Status = protocol.WatchGone
	default:
		start += int(q.Skip)
		rows, end := ScanPage{d: decode(f.rows[start:])}, start
		for row, ok := rows.Next(); ok; row, ok = rows.Next() {
			next := len(f.rows) - len(rows.d.Rest)
			exempt := end == start && (q.Budget == 0 || q.Overdraw)
			if !exempt && uint64(next-start) > min(cmp.Or(q.Budget, rangeBytesMax), rangeBytesMax) {
				_, first := f.after(row.Slot - 1)
				if first > start { // end with a slot if possible, because a watch has a position only there
					end = first
				}
				a.Status, a.Position = protocol.WatchMore, protocol.Position{Slot: row.Slot - 1, Skip: uint64(end - first)}
				break
			}
			end = next
		}
		if rows.Err() != nil { // Skip was not the offset of a row
			return dst, ErrQuery
		}
		a.Changes = f.rows[start:end]
	}
	if dst = a.Append(dst); q.Listing && a.Status == protocol.WatchCurrent {
		r := keyRange{prefix: q.Prefix, from: append(q.Prefix, q.Cursor...), limit: rangeRowsMax, budget: q.Budget,
			overdraw: q.Overdraw}
		if q.Since != protocol.Nowhere {
			r.deleted, r.watch, r.after = true, true, q.Since
		}
		dst = x.appendPage(dst, r)
	}
	return dst, nil
}
