package kv

import (
	"math"

	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
)

// Ticks delete expired keys in the order of their deadlines, so a lock could stay behind any number of other keys. Only the
// replica that serves a waiter knows of it. That replica therefore proposes to delete the awaited key out of turn.

// awaitedChecksMax bounds the lookups that one tick adds.
const awaitedChecksMax = 64

// appendExpire appends the command that deletes key if it has expired.
func appendExpire(dst, key []byte) []byte { return appendKey(dst, opTick, key) }

// expireKey executes that command.
func (x *executor) expireKey(dst, key []byte) []byte {
	if x.expired(x.store.peek(key)) {
		x.expire(key)
	}
	return appendResult(dst, StatusOK, 0)
}

// expireAwaited proposes to delete the expired keys that hold up a lock's queue, and those that are a watch's whole prefix,
// which is how HTTP clients wait for a lock. It changes no replicated state.
func (x *executor) expireAwaited() {
	if x.propose == nil {
		return
	}
	left := awaitedChecksMax
	for name, w := range x.lockWaits {
		if w.checkAt <= x.now && left > 0 {
			left--
			w.checkAt = x.checkAwaited(x.blocker([]byte(name), w.first))
		}
	}
	for _, f := range x.feeds.all {
		if f.checkAt <= x.now && left > 0 {
			left--
			f.checkAt = x.checkAwaited(x.store.peek(f.prefix))
		}
	}
}

// blocker returns the record that a lock's waiters wait for: the lock's key, or else the entry of the first waiter.
func (x *executor) blocker(name []byte, first protocol.LockID) record {
	if r := x.store.peek(name); r != nil && r.present() {
		return r
	}
	return x.queueOf(protocol.LockIDOf(name)).find(first)
}

// checkAwaited proposes to delete r, which may be nil, if it has expired. It returns the time of the next check, unless the key
// is written before.
func (x *executor) checkAwaited(r record) (checkAt uint64) {
	if x.expired(r) {
		x.propose(appendExpire(nil, r.key()))
		return x.now + tickMax // the proposal may be refused or lost
	}
	if r != nil && r.deadline() != 0 {
		return r.deadline()
	}
	return math.MaxUint64
}
