package kv

import (
	"bytes"
	"encoding/binary"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/engine/kv/internal/protocol"
)

// lockWaits holds the waiters that this replica must wake, by the lock's name. It is no part of the replicated state.
// Each has an entry in a queue, which bounds their number.
type lockWaits map[string]*lockWait

type lockWait struct {
	first protocol.LockID // of the queue; that waiter may be using another replica
	news  map[protocol.LockID]chan struct{}

	checkAt uint64 // when expireAwaited must look at the lock, on the store's clock
}

func (ws lockWaits) wake(name []byte, id protocol.LockID) {
	if w := ws[string(name)]; w != nil && w.news[id] != nil {
		close(w.news[id])
		delete(w.news, id)
		if len(w.news) == 0 {
			delete(ws, string(name))
		}
	}
}

// written notes a change to a lock or its queue, and wakes the first waiter unless the lock is taken.
func (ws lockWaits) written(key []byte, taken bool) {
	w := ws[string(key)]
	if w == nil {
		return
	}
	w.checkAt = 0
	if !taken {
		ws.wake(key, w.first)
	}
}

// reset wakes all waiters, because the state was replaced.
func (ws lockWaits) reset() {
	for _, w := range ws {
		for _, news := range w.news {
			close(news)
		}
	}
	clear(ws)
}

// changed wakes the waiters whose state may have changed, after id has joined or left the queue.
func (q *lockQueue) changed(id protocol.LockID) {
	root, _ := q.load(rootID)
	waits := q.x.lockWaits
	if w := waits[string(root.text)]; w != nil {
		w.first = root.next
		waits.wake(root.text, id)
		waits.written(root.text, q.taken(root.text))
	}
}

func (q *lockQueue) taken(name []byte) bool { return q.x.visible(q.x.store.peek(name)).present }

// state returns the state of an owner that does not hold the lock, and the queue's root.
func (q *lockQueue) state(id protocol.LockID) (protocol.LockState, queueEntry) {
	_, queued := q.load(id)
	root, _ := q.load(rootID)
	switch {
	case !queued || id == rootID:
		return protocol.LockRetry, root
	case root.next != id || q.taken(root.text):
		return protocol.LockWaiting, root
	case root.yieldedAt == q.x.visible(q.x.store.peek(root.text)).version:
		return protocol.LockYielding, root
	}
	return protocol.LockRetry, root
}

// awaitLock answers protocol.LockAwait.
func (x *executor) awaitLock(ids []byte) error {
	if len(ids) != 2*idBytes {
		return ErrQuery
	}
	id := protocol.LockID(ids[idBytes:])
	state, root := x.queueOf(protocol.LockID(ids)).state(id)
	if state != protocol.LockWaiting {
		return nil
	}
	if x.lockWaits == nil {
		x.lockWaits = lockWaits{}
	}
	w := x.lockWaits[string(root.text)]
	if w == nil {
		w = &lockWait{first: root.next, news: map[protocol.LockID]chan struct{}{}}
		x.lockWaits[string(root.text)] = w
	}
	if w.news[id] == nil {
		w.news[id] = make(chan struct{})
	}
	return upkeep.NewsPending(w.news[id])
}

// queryLock answers protocol.LockQuery.
func (x *executor) queryLock(dst, req []byte) ([]byte, error) {
	name, args, _ := cutBytes(req)
	r, ok := protocol.DecodeLockRequest(name, args)
	if !ok {
		return dst, ErrQuery
	}
	key, state := x.visible(x.store.lookup(name)), protocol.LockGranted
	if !bytes.Equal(key.value, r.Owner) {
		state, _ = x.queueOf(protocol.LockIDOf(name)).state(protocol.LockIDOf(r.Owner))
	}
	return binary.AppendUvarint(append(dst, byte(state)), key.version), nil
}
