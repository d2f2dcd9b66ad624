package kv

import (
	"bytes"

	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
)

// A lock's queue is a circular, doubly linked list of records, so a command touches only a few, and needs no key order.
// It has an entry for each waiter, and a root that exists while there are any:
//
//	key    "\xff\xffqueue" | ID of the lock | ID of the owner, or zeros for the root
//	value  previous ID | next ID | ticket u64 | yielded at u64 | releases u8 | unused u8 | text
//
// An empty value bars an owner that has withdrawn. A raw command can overwrite these records. That may cost waiters
// their places, but every loop here still ends.
const (
	queuePrefix    = reserved + "queue"
	idBytes        = len(protocol.LockID{})
	queueKeyBytes  = len(queuePrefix) + 2*idBytes
	queueHeadBytes = 2*idBytes + 18
)

var rootID protocol.LockID

type queueEntry struct {
	prev, next protocol.LockID
	text       []byte // the owner, or for the root the lock's name

	ticket, deadline uint64 // only for a waiter

	// Only for the root:
	yieldedAt        uint64 // the version at which a release last left the lock's key free on purpose
	releases, unused uint8  // see yieldInterval and unusedMax
}

// queueWeight returns the weight of an entry with the given text.
func queueWeight(text []byte) uint64 { return weight(nil, queueKeyBytes+queueHeadBytes+len(text)) }

func parseQueueKey(key []byte) (lock, id protocol.LockID, ok bool) {
	ids, ok := bytes.CutPrefix(key, []byte(queuePrefix))
	if !ok || len(ids) != 2*idBytes {
		return lock, id, false
	}
	return protocol.LockID(ids), protocol.LockID(ids[idBytes:]), true
}

// lockQueue reads and writes the queue of one lock.
type lockQueue struct {
	x    *executor
	lock protocol.LockID

	key, value, text []byte // buffers
}

// queueOf returns a lock's queue, which is valid until the next call.
func (x *executor) queueOf(lock protocol.LockID) *lockQueue {
	x.lockQueue.x = x
	x.lockQueue.lock = lock
	return &x.lockQueue
}

// find returns the record of id, or nil, and leaves its key in q.key.
func (q *lockQueue) find(id protocol.LockID) record {
	q.key = append(append(append(q.key[:0], queuePrefix...), q.lock[:]...), id[:]...)
	return q.x.store.lookup(q.key)
}

// load returns an entry, even one that has expired and awaits its removal. Its text is valid until the next load.
func (q *lockQueue) load(id protocol.LockID) (e queueEntry, ok bool) {
	r := q.find(id)
	if r == nil || r.valueLen() < queueHeadBytes || r.valueLen() > queueHeadBytes+KeyBytesMax {
		return e, false
	}
	p := r.value()
	d := decode(p[2*idBytes:])
	q.text = append(q.text[:0], p[queueHeadBytes:]...)
	return queueEntry{prev: protocol.LockID(p), next: protocol.LockID(p[idBytes:]), ticket: d.Uint64(), yieldedAt: d.Uint64(),
		releases: d.Byte(), unused: d.Byte(), text: q.text, deadline: r.deadline()}, true
}

func (q *lockQueue) save(id protocol.LockID, e queueEntry) {
	q.value = append(append(q.value[:0], e.prev[:]...), e.next[:]...)
	q.value = append(le.AppendUint64(le.AppendUint64(q.value, e.ticket), e.yieldedAt), e.releases, e.unused)
	q.value = append(q.value, e.text...)
	old := q.find(id)
	q.x.change(old, q.key, q.value, true, e.deadline)
}

// link makes next follow prev.
func (q *lockQueue) link(prev, next protocol.LockID) {
	if e, ok := q.load(prev); ok {
		e.next = next
		q.save(prev, e)
	}
	if e, ok := q.load(next); ok {
		e.prev = prev
		q.save(next, e)
	}
}

// erase deletes and purges a record. No client sees its version, so the versions of other keys need not rise.
func (q *lockQueue) erase(id protocol.LockID) {
	if old := q.find(id); old != nil {
		q.x.change(old, q.key, nil, false, 0)
		if dead := q.find(id); dead != nil { // it is nil only if the store has failed
			q.x.purgeRecord(dead)
		}
	}
}

// bar keeps an owner that is not queued from acquiring the lock until the deadline.
func (q *lockQueue) bar(id protocol.LockID, deadline uint64) {
	old := q.find(id)
	q.x.change(old, q.key, nil, true, deadline)
}

func (q *lockQueue) barred(id protocol.LockID) bool {
	r := q.find(id)
	return r != nil && r.present() && r.valueLen() == 0
}

// first returns the first waiter, or rootID if there is none.
func (q *lockQueue) first() protocol.LockID {
	if root, ok := q.load(rootID); ok {
		if _, ok := q.load(root.next); ok {
			return root.next
		}
	}
	return rootID
}

// insert adds a waiter to a queue that has a root, and returns its ticket. A waiter that already has a ticket goes
// ahead of the higher ones, unless the search uses up the batch's work.
func (q *lockQueue) insert(id protocol.LockID, e queueEntry) uint64 {
	root, _ := q.load(rootID)
	e.prev = root.prev
	last, _ := q.load(root.prev)
	overtakes := e.ticket != 0 && e.ticket < last.ticket
	for at := root.next; overtakes && at != rootID && q.x.work > 0; q.x.work-- {
		other, _ := q.load(at)
		if other.ticket > e.ticket {
			e.prev, e.next = other.prev, at
			break
		}
		at = other.next
	}
	if e.ticket == 0 {
		e.ticket = q.x.nextRow // it rises with each new record, and outlives the root
	}
	q.link(e.prev, id)
	q.link(id, e.next)
	q.save(id, e)
	q.changed(id)
	return e.ticket
}

// remove removes the record of id, if there is one.
func (q *lockQueue) remove(id protocol.LockID) {
	e, queued := q.load(id)
	q.erase(id)
	if !queued {
		return
	}
	q.link(e.prev, e.next)
	q.changed(id)
	if q.first() == rootID {
		q.erase(rootID)
	}
}
