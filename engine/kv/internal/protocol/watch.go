package protocol

import (
	"encoding/binary"
	"math"

	"github.com/paxbench/paxbench/wire"
)

// This file defines the private queries of package kvclient, mainly those that watch one group's store.
//
// The store keeps a feed of recent changes for each prefix that is being watched. A watch that starts, or that finds
// its position missing from the feed, lists the keys instead. Each query returns the feed's new changes, and only after
// the last of them the next page of the listing. The watch drops changes to keys that it has yet to list. It thus sees
// the versions of each key in order, without remembering any key.

// The first bytes of the queries. Package kv numbers its other queries from 1.
const (
	WatchAwait = 0x40 + iota // succeeds if WatchNext has news, and otherwise fails with a upkeep.NewsPending
	WatchNext                // returns a WatchAnswer
	QueryTime                // returns the cluster's time as a varint of Unix seconds, or nothing if it is not known yet
)

// FeedPrefixMax is the length of a feed's prefix at most, which lets WatchAwait fit in an admin operation. A watch with
// a longer prefix drops the other keys.
const FeedPrefixMax = 1024

// Position is a place in a feed: after the changes of Slot, and Skip more bytes. Every replica has the same changes.
type Position struct {
	Slot wire.Slot
	Skip uint64
}

// Nowhere is the Slot of a watch that has no position yet.
const Nowhere = wire.Slot(math.MaxUint64)

// WatchRequest is a query.
type WatchRequest struct {
	Position
	Budget uint64 // the bytes of keys and values in the answer; 0 for the store's limit, and at least one key
	Prefix []byte

	// Overdraw lets the first change and the first key exceed Budget.
	Overdraw bool

	// Listing asks for a page of keys, from Prefix followed by Cursor on. It has the keys that were written or deleted
	// after the slot Since, or all keys with a value if that is Nowhere.
	Listing bool
	Since   wire.Slot
	Cursor  []byte
}

const (
	flagListing = 1 << iota
	flagOverdraw
)

// FeedPrefix returns the prefix of the feed that r reads.
func (r *WatchRequest) FeedPrefix() []byte { return r.Prefix[:min(len(r.Prefix), FeedPrefixMax)] }

// Encode returns r as the given query.
func (r WatchRequest) Encode(query byte) []byte {
	if query == WatchAwait {
		r = WatchRequest{Position: r.Position, Prefix: r.FeedPrefix()}
	}
	p := []byte{query, 0}
	if r.Listing {
		p[1] |= flagListing
	}
	if r.Overdraw {
		p[1] |= flagOverdraw
	}
	return append(append(appendNumbers(p, uint64(r.Slot), r.Skip, r.Budget, uint64(r.Since), uint64(len(r.Prefix))),
		r.Prefix...), r.Cursor...)
}

// Decode is the inverse of Encode. It reports whether p is well-formed.
func (r *WatchRequest) Decode(p []byte) bool {
	var n uint64
	rest, ok := cutNumbers(p[min(2, len(p)):], (*uint64)(&r.Slot), &r.Skip, &r.Budget, (*uint64)(&r.Since), &n)
	if ok = ok && n <= uint64(len(rest)); ok {
		r.Listing = p[1]&flagListing != 0
		r.Overdraw = p[1]&flagOverdraw != 0
		r.Prefix, r.Cursor = rest[:n:n], rest[n:]
	}
	return ok
}

// WatchStatus says how a request has fared.
type WatchStatus uint64

// The statuses.
const (
	WatchCurrent WatchStatus = iota // Changes has all that there are
	WatchMore                       // further changes follow
	WatchLost                       // the feed lacks the position; the WatchAnswer has the current one
	WatchGone                       // compaction has purged a key that was deleted after Since
)

// WatchAnswer is the answer to WatchNext.
type WatchAnswer struct {
	Status WatchStatus
	Position
	Changes []byte // rows, as in a kv.RangePage
	Page    []byte // an encoded kv.RangePage, if a listing was requested and WatchStatus is WatchCurrent
}

// Append appends a to dst. Its Page may be appended separately.
func (a WatchAnswer) Append(dst []byte) []byte {
	dst = appendNumbers(dst, uint64(a.Status), uint64(a.Slot), a.Skip, uint64(len(a.Changes)))
	return append(append(dst, a.Changes...), a.Page...)
}

// Decode is the inverse of Append. It reports whether p is well-formed.
func (a *WatchAnswer) Decode(p []byte) bool {
	var n uint64
	rest, ok := cutNumbers(p, (*uint64)(&a.Status), (*uint64)(&a.Slot), &a.Skip, &n)
	if ok = ok && n <= uint64(len(rest)); ok {
		a.Changes, a.Page = rest[:n], rest[n:]
	}
	return ok
}

func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

func cutNumbers(p []byte, numbers ...*uint64) (rest []byte, ok bool) {
	d := wire.FieldDecoder{Rest: p}
	for _, n := range numbers {
		*n = d.Uvarint()
	}
	return d.Rest, !d.Bad
}
