package kvhttp

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/paxbench/paxbench/engine"
)

// The memory of requests is bounded by separate budgets, so that clients that upload or download slowly cannot hold up
// the others.
const (
	uploadBytesMax = 128 << 20 // for bodies above smallBodyMax, from their first byte on
	workBytesMax   = 128 << 20 // for writes from the end of their body to the end of their response
	answerBytesMax = 128 << 20 // for the values that are read, until the end of the response
	smallBodyMax   = 8 << 10   // about what a connection costs anyway
	goroutineBytes = 4 << 10

	queueTime = 5 * time.Second // how long a request waits for its share
)

var errOverloaded = fmt.Errorf("too many requests are in progress: %w", engine.ErrBusy)

// A share is a request's part of a budget.
type share struct {
	budget *semaphore.Weighted
	bytes  int64
}

// take waits, in the order of arrival, until the share has that many bytes. The share is empty meanwhile, or all holders
// could end up waiting for each other.
func (s *share) take(ctx context.Context, bytes int64) error {
	if s.keep(bytes); s.tryGrow(bytes - s.bytes) {
		return nil
	}
	s.keep(0)
	ctx, cancel := context.WithTimeout(ctx, queueTime)
	defer cancel()
	if s.budget.Acquire(ctx, bytes) != nil {
		return errOverloaded
	}
	s.bytes = bytes
	return nil
}

// tryGrow adds bytes to the share, if that needs no wait.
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
