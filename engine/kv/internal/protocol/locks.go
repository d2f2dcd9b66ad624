package protocol

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// This file defines the commands and queries with which package kvclient uses the store's locks, from level 3 on.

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
	LockAwait = 0x50 + iota // fails with a upkeep.NewsPending in the state LockWaiting
	LockQuery               // returns a LockState, and the version of the lock's key as a uvarint
)

// LockState says what has become of a waiter.
type LockState byte

// The states.
const (
	LockWaiting  LockState = iota
	LockGranted            // the waiter holds the lock until its entry would have expired
	LockRetry              // the waiter is first and the lock is free, or its entry has expired
	LockYielding           // like LockRetry, but the lock was left free for the clients that don't use this queue
)

const (
	ownerBytesMax = 512
	millisMax     = 1 << 48
)

// LockRequest is a command or a query.
type LockRequest struct {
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

// Encode returns r as the given command, or as LockQuery.
func (r LockRequest) Encode(op byte) []byte {
	p := wire.AppendCommand([]byte{op}, r.Name)
	for _, n := range [...]uint64{r.TTL, r.EntryTTL, r.Ticket} {
		p = binary.AppendUvarint(p, n)
	}
	return append(p, r.Owner...)
}

// DecodeLockRequest decodes a command whose key is name, and reports whether it is well-formed.
func DecodeLockRequest(name, args []byte) (r LockRequest, ok bool) {
	d := wire.FieldDecoder{Rest: args}
	r = LockRequest{Name: name, TTL: d.Uvarint(), EntryTTL: d.Uvarint(), Ticket: d.Uvarint()}
	r.Owner = d.Rest
	return r, len(r.Owner) > 0 && len(r.Owner) <= ownerBytesMax && max(r.TTL, r.EntryTTL) < millisMax
}

// An LockID is the hash of a lock's name or of an owner.
type LockID [16]byte

// LockIDOf returns the LockID of a name or an owner.
func LockIDOf(p []byte) LockID {
	sum := sha256.Sum256(p)
	return LockID(sum[:])
}

// EncodeAwait returns LockAwait. It has only the IDs, because a long name would not fit in an admin operation.
func (r LockRequest) EncodeAwait() []byte {
	lock, owner := LockIDOf(r.Name), LockIDOf(r.Owner)
	return slices.Concat([]byte{LockAwait}, lock[:], owner[:])
}
