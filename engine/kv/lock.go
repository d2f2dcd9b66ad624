package kv

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
)

// A lock is an ordinary key with a deadline, whose value is its owner. That key alone excludes other holders, including
// clients that take it with a conditional put. The queue only decides whose turn it is. Package protocol describes the
// commands.
//
// A release writes the next waiter's owner to the key. The key gets the deadline of that waiter's entry, so any number
// of waiters that fail together hold up the queue only for the time to live of one entry. If the key becomes free in
// any other way, the first waiter is woken, and acquires it.
const (
	// Some releases leave the key free, or clients that don't use the queue would starve. These are the 1st, 2nd, 4th
	// and so on since such a client may have held the lock, and otherwise one in yieldInterval.
	yieldInterval = 64

	// After unusedMax waiters in a row have given up while the lock was passed to them, the last waiter gets it. Under
	// overload, the first one is always about to give up, and strict order would serve no caller.
	unusedMax = 3
)

// lock executes the commands on locks.
func (x *executor) lock(dst []byte, c *Command) []byte {
	r, _ := protocol.DecodeLockRequest(c.Key, c.Value)
	q := x.queueOf(protocol.LockIDOf(r.Name))
	key := x.visible(x.current(r.Name))
	holds := key.present && bytes.Equal(key.value, r.Owner)
	switch {
	case c.Op == protocol.OpAcquire && holds:
		return x.putLock(dst, &r)
	case c.Op == protocol.OpAcquire:
		return x.acquire(dst, q, &r, key.present, key.version)
	}
	id := protocol.LockIDOf(r.Owner)
	hasTurn := holds || !key.present && q.first() == id
	q.remove(id)
	if r.EntryTTL != 0 && x.rows < rowsMax {
		q.bar(id, x.deadlineIn(r.EntryTTL))
	}
	if hasTurn {
		key.version = x.handOver(q, r.Name, key.version, holds && c.Op == protocol.OpRelease)
	}
	if c.Op == protocol.OpRelease && !holds {
		return appendResult(dst, StatusMismatch, key.version)
	}
	return appendResult(dst, StatusOK, key.version)
}

func (x *executor) putLock(dst []byte, r *protocol.LockRequest) []byte {
	return x.put(dst, x.store.peek(r.Name), r.Name, r.Owner, x.deadlineIn(r.TTL))
}

// acquire serves an owner that does not hold the lock. taken and version describe the lock's key.
func (x *executor) acquire(dst []byte, q *lockQueue, r *protocol.LockRequest, taken bool, version uint64) []byte {
	id, first := protocol.LockIDOf(r.Owner), q.first()
	switch {
	case q.barred(id):
		return appendResult(dst, StatusMismatch, version)
	case !taken && first == id:
		if root, _ := q.load(rootID); root.yieldedAt != version { // the last holder did not use the queue, or failed
			root.releases = 0
			q.save(rootID, root)
		}
		return appendResult(dst, StatusOK, x.grant(q, r.Name, id, r.Owner, x.deadlineIn(r.TTL)))
	case !taken && first == rootID:
		return x.putLock(dst, r)
	case r.EntryTTL == 0:
		return appendResult(dst, StatusMismatch, version)
	}
	e, queued := q.load(id)
	e.deadline = x.deadlineIn(r.EntryTTL)
	switch {
	case queued:
		q.save(id, e)
	case x.rows+2 > rowsMax:
		return appendResult(dst, StatusTooLarge, 0)
	case x.exceeds(queueWeight(r.Owner) + queueWeight(r.Name)*uint64(btoi(first == rootID))):
		return appendResult(dst, StatusQuota, version)
	default:
		if first == rootID {
			q.save(rootID, queueEntry{text: r.Name, releases: yieldInterval})
		}
		e.ticket = q.insert(id, queueEntry{ticket: r.Ticket, text: r.Owner, deadline: e.deadline})
	}
	return binary.AppendUvarint(appendResult(dst, StatusMismatch, version), e.ticket)
}

// handOver ends a caller's turn, and returns the key's new version. used is false if the caller gave up before it
// learned that it had the lock.
func (x *executor) handOver(q *lockQueue, name []byte, version uint64, used bool) uint64 {
	if root, ok := q.load(rootID); ok {
		next := root.next
		if used {
			root.releases++
			if root.releases == 2*yieldInterval {
				root.releases = yieldInterval
			}
			root.unused = 0
		} else {
			root.unused++
		}
		if root.unused == unusedMax {
			next = root.prev
			root.unused = 0 // or impatient newcomers could starve the first waiter
		}
		yields := used && bits.OnesCount8(root.releases) == 1
		if yields {
			root.yieldedAt = version + 1
		}
		q.save(rootID, root)
		if e, ok := q.load(next); ok && e.deadline > x.now && !yields {
			return x.grant(q, name, next, e.text, e.deadline)
		}
	}
	if r := x.store.peek(name); x.visible(r).present {
		return x.change(r, name, nil, false, 0)
	}
	return version
}

// grant makes a waiter the holder, and returns the key's version. That frees space, so the quota does not apply.
func (x *executor) grant(q *lockQueue, name []byte, id protocol.LockID, owner []byte, deadline uint64) uint64 {
	version := x.change(x.store.peek(name), name, owner, true, deadline)
	q.remove(id)
	return version
}
