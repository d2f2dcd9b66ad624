// Package locks defines the commands and queries with which package kvclient uses the store's locks, from level 3 on.
package locks

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/paxbench/paxbench/engine/internal/fields"
	"github.com/paxbench/paxbench/wire"
)

// The first bytes of the commands, which continue the values of kv.Op. They are stored in logs, so they must never
// change. Each result has the version of the lock's key, and kv.StatusOK or kv.StatusMismatch.
const (
	// OpAcquire takes or renews the lock. If it cannot, it adds the owner to the queue or renews its entry there, and
	// the result's value is the entry's ticket, as a uvarint.
	OpAcquire = 14 + iota
	// OpRelease passes the lock to the next waiter or frees it, if the owner holds it. Otherwise it fails, and has the
	// effect of OpWithdraw.
	OpRelease
	// OpWithdraw undoes OpAcquire for a caller that has given up. It always succeeds.
	OpWithdraw
)

// The first bytes of the queries.
const (
	QueryAwait = 0x50 + iota // fails with a notice.Pending in the state Waiting
	QueryState               // returns a State, and the version of the lock's key as a uvarint
)

// State says what has become of a waiter.
type State byte

// The states.
const (
	Waiting  State = iota
	Granted        // the waiter holds the lock until its entry would have expired
	Retry          // the waiter is first and the lock is free, or its entry has expired
	Yielding       // like Retry, but the lock was left free for the clients that don't use this queue
)

const (
	ownerBytesMax = 512
	millisMax     = 1 << 48
)

// Request is a command or a query.
type Request struct {
	Name  []byte
	Owner []byte // unique to one call of Lock

	TTL uint64 // of the lock, in milliseconds
	// EntryTTL is the time to live of the entry in the queue, or 0 for a caller that does not wait. For the other
	// commands, it says how long the store refuses an OpAcquire that may still be in flight.
	EntryTTL uint64
	Ticket   uint64 // of the owner's earlier entry, whose place it gets back; tickets start at 1
}

// Millis rounds a positive duration up to milliseconds.
func Millis(d time.Duration) uint64 { return uint64((d-1)/time.Millisecond + 1) }

// Encode returns r as the given command, or as QueryState.
func (r Request) Encode(op byte) []byte {
	p := wire.AppendCommand([]byte{op}, r.Name)
	for _, n := range [...]uint64{r.TTL, r.EntryTTL, r.Ticket} {
		p = binary.AppendUvarint(p, n)
	}
	return append(p, r.Owner...)
}

// Decode decodes a command whose key is name, and reports whether it is well-formed.
func Decode(name, args []byte) (r Request, ok bool) {
	d := fields.Decoder{Rest: args}
	r = Request{Name: name, TTL: d.Uvarint(), EntryTTL: d.Uvarint(), Ticket: d.Uvarint()}
	r.Owner = d.Rest
	return r, len(r.Owner) > 0 && len(r.Owner) <= ownerBytesMax && max(r.TTL, r.EntryTTL) < millisMax
}

// An ID is the hash of a lock's name or of an owner.
type ID [16]byte

// IDOf returns the ID of a name or an owner.
func IDOf(p []byte) ID {
	sum := sha256.Sum256(p)
	return ID(sum[:])
}

// EncodeAwait returns QueryAwait. It has only the IDs, because a long name would not fit in an admin operation.
func (r Request) EncodeAwait() []byte {
	lock, owner := IDOf(r.Name), IDOf(r.Owner)
	return slices.Concat([]byte{QueryAwait}, lock[:], owner[:])
}
