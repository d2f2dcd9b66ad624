package kvhttp

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/paxbench/paxbench/engine"
)

// The memory of requests is bounded by two budgets, so that clients that upload slowly cannot hold up the others.
const (
	uploadBytesMax = 128 << 20 // for bodies above smallBodyMax, from their first byte on
	workBytesMax   = 128 << 20 // for requests from the end of their body to the end of their response
	smallBodyMax   = 8 << 10   // about what a connection costs anyway

	queueTime = 5 * time.Second // how long a request waits for its share
)

var errOverloaded = fmt.Errorf("too many requests are in progress: %w", engine.ErrBusy)

// A share is a request's part of a budget.
type share struct {
	budget *semaphore.Weighted
	bytes  int64
}

// take waits for a share, in the order of arrival.
func take(ctx context.Context, budget *semaphore.Weighted, bytes int64) (*share, error) {
	if !budget.TryAcquire(bytes) {
		ctx, cancel := context.WithTimeout(ctx, queueTime)
		defer cancel()
		if budget.Acquire(ctx, bytes) != nil {
			return nil, errOverloaded
		}
	}
	return &share{budget, bytes}, nil
}

// grow waits until the share has that many more bytes. It holds nothing meanwhile, or all holders could end up waiting
// for each other.
func (s *share) grow(ctx context.Context, bytes int64) error {
	if s.tryGrow(bytes) {
		return nil
	}
	bytes += s.bytes
	s.keep(0)
	_, err := take(ctx, s.budget, bytes)
	if err == nil {
		s.bytes = bytes
	}
	return err
}

// tryGrow is like grow, but does not wait.
func (s *share) tryGrow(bytes int64) bool {
	ok := bytes <= 0 || s.budget.TryAcquire(bytes)
	if ok {
		s.bytes += max(bytes, 0)
	}
	return ok
}

// keep gives back all but the given bytes.
func (s *share) keep(bytes int64) {
	if bytes < s.bytes {
		s.budget.Release(s.bytes - bytes)
		s.bytes = bytes
	}
}
