package kvhttp

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/budget"
)

const (
	smallBodyMax   = 8 << 10 // about what a connection costs anyway, so such a body or answer is not charged
	goroutineBytes = 4 << 10

	quotaCount = 4

	queueTime = 5 * time.Second // how long a request waits for its share
)

var errOverloaded = fmt.Errorf("too many requests are in progress: %w", engine.ErrBusy)

// memory is the HTTP API's part of the node's memory budget. Its quotas share it, and each has a reserve, so that
// clients that upload or download slowly cannot hold up the other kinds of requests.
type memory struct {
	mu sync.Mutex

	uploads quota // for bodies above smallBodyMax, from their first byte on
	work    quota // for writes from the end of their body to the end of their response, and the goroutines of scans
	answers quota // for answers above smallBodyMax, until the end of the response
	pages   quota // for what watches have yet to send
}

func newMemory(part *budget.Part) *memory {
	m := new(memory)
	for _, q := range m.quotas() {
		q.memory = m
		q.used.Part = part
	}
	return m
}

func (m *memory) quotas() [quotaCount]*quota {
	return [...]*quota{&m.work, &m.answers, &m.uploads, &m.pages}
}

// hasWaiters reports whether any request or watch waits for memory.
func (m *memory) hasWaiters() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	quotas := m.quotas()
	return slices.ContainsFunc(quotas[:], func(q *quota) bool { return len(q.waiting) > 0 })
}

// admit gives waiting requests their shares, as far as there is room. The caller must hold m.mu.
func (m *memory) admit() {
	for _, q := range m.quotas() {
		for ; len(q.waiting) > 0 && q.hasRoom(); q.waiting = q.waiting[1:] {
			q.used.Add(q.waiting[0].bytes)
			close(q.waiting[0].admitted)
		}
	}
}

// A quota is the memory for one kind of use. If it has any room, it takes a share of any size, so no request waits behind
// a larger one.
type quota struct {
	memory  *memory
	used    budget.Account
	waiting []waiter // in the order of arrival
}

type waiter struct {
	bytes    int64
	admitted chan struct{}
}

// reserve returns the quota's part of the reserve of the HTTP API.
func (q *quota) reserve() int64 { return q.used.Part.Share() / 2 / quotaCount }

// Spare implements budget.Pages.
func (q *quota) Spare() bool { return q.used.Used() < q.reserve() }

func (q *quota) hasRoom() bool { return q.Spare() || q.used.Room() > (quotaCount-1)*q.reserve() }

// TryTake implements budget.Pages.
func (q *quota) TryTake(bytes int64) bool {
	q.memory.mu.Lock()
	defer q.memory.mu.Unlock()
	if len(q.waiting) > 0 || !q.hasRoom() {
		return false
	}
	q.used.Add(bytes)
	return true
}

// Take implements budget.Pages. It serves the callers in the order of their arrival.
func (q *quota) Take(ctx context.Context, bytes int64) error {
	w := waiter{bytes, make(chan struct{})}
	q.memory.mu.Lock()
	q.waiting = append(q.waiting, w)
	q.memory.admit()
	q.memory.mu.Unlock()
	select {
	case <-w.admitted:
	case <-ctx.Done():
	}
	q.memory.mu.Lock()
	defer q.memory.mu.Unlock()
	if i := slices.Index(q.waiting, w); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
		return errOverloaded
	}
	return nil
}

// Add implements budget.Pages.
func (q *quota) Add(bytes int64) {
	q.used.Add(bytes)
	if bytes < 0 {
		q.memory.mu.Lock()
		defer q.memory.mu.Unlock()
		q.memory.admit()
	}
}

// A share is a request's part of a quota.
type share struct {
	budget *quota
	bytes  int64
}

// take waits, in the order of arrival, until the share has that many bytes. The share is empty meanwhile, or all holders
// could end up waiting for each other.
func (s *share) take(ctx context.Context, bytes int64) error {
	s.keep(bytes)
	if s.tryGrow(bytes - s.bytes) {
		return nil
	}
	s.keep(0)
	ctx, cancel := context.WithTimeout(ctx, queueTime)
	defer cancel()
	if err := s.budget.Take(ctx, bytes); err != nil {
		return err
	}
	s.bytes = bytes
	return nil
}

// tryGrow adds bytes to the share, if that needs no wait.
func (s *share) tryGrow(bytes int64) bool {
	if bytes <= 0 {
		return true
	}
	if !s.budget.TryTake(bytes) {
		return false
	}
	s.bytes += bytes
	return true
}

// grow adds bytes to the share, even if the quota is full.
func (s *share) grow(bytes int64) {
	s.budget.Add(bytes)
	s.bytes += bytes
}

// keep gives back all but the given bytes.
func (s *share) keep(bytes int64) {
	if bytes < s.bytes {
		s.grow(bytes - s.bytes)
	}
}

// answerCost returns the charge for an answer of the given size.
func answerCost(size int) int64 {
	if size <= smallBodyMax {
		return 0
	}
	return int64(size)
}
