package kvhttp

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/internal/base/budget"
)

const (
	smallBodyMax   = 8 << 10 // about what a connection costs anyway
	goroutineBytes = 4 << 10

	queueTime = 5 * time.Second // how long a request waits for its share
)

var errOverloaded = fmt.Errorf("too many requests are in progress: %w", engine.ErrBusy)

// A quota is a third of the HTTP API's part of the node's memory budget. Uploads, writes and answers each have one, so
// that clients that upload or download slowly cannot hold up the others.
type quota struct {
	*semaphore.Weighted
	size int64
	used budget.Account
}

func newQuota(pool *budget.Pool) *quota {
	size := pool.Limit() / 3
	return &quota{Weighted: semaphore.NewWeighted(size), size: size, used: budget.Account{Pool: pool}}
}

// A share is a request's part of a quota. A request that needs more than the whole quota takes all of it.
type share struct {
	budget *quota
	bytes  int64
}

// take waits, in the order of arrival, until the share has that many bytes. The share is empty meanwhile, or all holders
// could end up waiting for each other.
func (s *share) take(ctx context.Context, bytes int64) error {
	bytes = min(bytes, s.budget.size)
	s.keep(bytes)
	if s.tryGrow(bytes - s.bytes) {
		return nil
	}
	s.keep(0)
	ctx, cancel := context.WithTimeout(ctx, queueTime)
	defer cancel()
	if s.budget.Acquire(ctx, bytes) != nil {
		return errOverloaded
	}
	s.set(bytes)
	return nil
}

// tryGrow adds bytes to the share, if that needs no wait.
func (s *share) tryGrow(bytes int64) bool {
	bytes = min(bytes, s.budget.size-s.bytes)
	ok := bytes <= 0 || s.budget.TryAcquire(bytes)
	if ok {
		s.set(s.bytes + max(bytes, 0))
	}
	return ok
}

// keep gives back all but the given bytes.
func (s *share) keep(bytes int64) {
	if bytes < s.bytes {
		s.budget.Release(s.bytes - bytes)
		s.set(bytes)
	}
}

func (s *share) set(bytes int64) {
	s.budget.used.Add(bytes - s.bytes)
	s.bytes = bytes
}
