package request

import (
	"sync"

	"github.com/paxbench/paxbench/engine/api"
	"go.uber.org/atomic"
)

// Call receives the outcome of a command, a query or a barrier for a caller that blocks.
type Call struct {
	state  atomic.Uint32
	wake   chan struct{} // capacity 1; the goroutine that ends callPending sends on it
	result []byte
	err    error
	index  int // in Calls.waiting
}

const (
	callPending uint32 = iota
	callDone
	callAbandoned // a stage may still hold the call, so it is never reused
)

// CommandDone implements api.CommandDone.
func (c *Call) CommandDone(r *api.CommandResult) {
	c.err = r.Err
	if r.Err == nil && len(r.Result) > 0 {
		result := make([]byte, len(r.Result))
		copy(result, r.Result)
		c.result = result
	}
	c.end(callDone)
}

// end wakes the caller, unless the call has already ended.
func (c *Call) end(state uint32) {
	if c.state.CompareAndSwap(callPending, state) {
		c.wake <- struct{}{}
	}
}

// Calls recycles a group's calls, and wakes their callers when the node has stopped. That is cheaper than a channel for
// which all of them wait. The zero value is ready to use, and it is safe for concurrent use.
type Calls struct {
	free sync.Pool // not global, because a channel must stay in its testing/synctest bubble

	mu      sync.Mutex
	waiting []*Call
	closed  bool
}

// New returns a pending call.
func (s *Calls) New() *Call {
	if c, ok := s.free.Get().(*Call); ok {
		return c
	}
	return &Call{wake: make(chan struct{}, 1)}
}

// Await returns the outcome of c, which must not be used afterwards. It blocks by calling wait, which reports whether it
// has received from the channel. If wait gives up first, or Close is called, done is false, and a query that has not
// begun is dropped.
func (s *Calls) Await(c *Call, wait func(<-chan struct{}) bool) (result []byte, done bool, err error) {
	s.add(c)
	if !wait(c.wake) {
		c.end(callAbandoned)
		<-c.wake
	}
	s.remove(c)
	if c.state.Load() == callAbandoned {
		return nil, false, nil
	}
	result, err = c.result, c.err
	*c = Call{wake: c.wake}
	s.free.Put(c)
	return result, true, err
}

func (s *Calls) add(c *Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.index = len(s.waiting)
	s.waiting = append(s.waiting, c)
	if s.closed {
		c.end(callAbandoned)
	}
}

func (s *Calls) remove(c *Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.waiting) - 1
	s.waiting[last].index = c.index
	s.waiting[c.index] = s.waiting[last]
	s.waiting[last] = nil
	s.waiting = s.waiting[:last]
}

// Close ends all current and later waits. A shutdown completes the calls by itself, unless the state machine hangs.
func (s *Calls) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, c := range s.waiting {
		c.end(callAbandoned)
	}
}
