package server

import (
	"sync"

	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// withdrawals remembers the queries for which a client no longer waits.
type withdrawals struct {
	newest aligned.Uint64 // no higher request ID has been withdrawn, so later queries need not take the lock

	mu  sync.Mutex
	set map[withdrawal]bool
}

type withdrawal struct {
	wire.Withdrawal
	group wire.GroupID
}

// withdrawalsMax bounds the set. Forgetting a withdrawal only means that its query may run.
const withdrawalsMax = 4096

func (w *withdrawals) add(x withdrawal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.set == nil || len(w.set) >= withdrawalsMax {
		w.set = map[withdrawal]bool{}
	}
	w.set[x] = true
	w.newest.Store(max(w.newest.Load(), x.Request))
}

// Gone implements request.Callers.
func (q *clientQuery) Gone(i int) bool {
	w := &q.port.withdrawn
	if closed := q.port.closed.Load(); closed || q.id > w.newest.Load() {
		return closed
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.set[withdrawal{wire.Withdrawal{Request: q.id, Index: int32(i)}, q.group}] ||
		w.set[withdrawal{wire.Withdrawal{Request: q.id, Index: -1}, q.group}]
}
