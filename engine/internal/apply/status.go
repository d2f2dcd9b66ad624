package apply

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/wire"
)

// State is the applier's part of a group's status.
type State struct {
	Applied  wire.Slot
	Commands uint64
	Sessions int
	Hash     uint64
	Hashed   bool // Hash is valid
}

// Status holds the pending requests for the applier's state.
type Status struct {
	a        *Applier
	urgent   atomic.Bool // if set, the applier answers the requests before handling its next item
	mu       sync.Mutex
	requests []*statusRequest
}

// statusRequest is a request for the applier's state. It is either answered by calling fn or withdrawn.
type statusRequest struct {
	fn    func(*State) // called with nil if the applier has stopped
	timer *time.Timer
}

func (s *Status) add(q *statusRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, q)
}

// expedite makes the applier answer q as soon as it finishes its current mailbox item. It does nothing if q has already
// been answered.
func (s *Status) expedite(q *statusRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.requests, q) {
		s.urgent.Store(true)
	}
}

// forget withdraws a request. It returns false if the request has already been answered.
func (s *Status) forget(q *statusRequest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.requests, q)
	if i >= 0 {
		s.requests = slices.Delete(s.requests, i, i+1)
	}
	if len(s.requests) == 0 {
		s.urgent.Store(false)
	}
	return i >= 0
}

// answer answers all pending status requests with st.
func (s *Status) answer(st *State) {
	s.mu.Lock()
	requests := s.requests
	s.requests = nil
	s.urgent.Store(false)
	s.mu.Unlock()
	for _, q := range requests {
		q.fn(st)
	}
}

// state returns the applier's state, or nil if the state machine has failed.
func (s *Status) state() *State {
	if s.a.dead {
		return nil
	}
	st := &State{Applied: s.a.applied, Commands: s.a.sessions.Commands, Sessions: s.a.sessions.Len()}
	st.Hash, st.Hashed = s.a.Hashes.stateHash()
	return st
}

// ReadState passes the group's applied state to fn. It calls fn exactly once, and fn must not block.
//
// Normally the applier calls fn after it has worked through its current queue. Once half of statusTimeout has passed,
// it skips the queue and calls fn as soon as the running state machine call returns. After the full timeout, another
// goroutine calls fn with a nil state, and with the name of the state machine call that is stuck.
func (s *Status) ReadState(fn func(st *State, busy string)) {
	q := &statusRequest{}
	late := false
	q.timer = time.AfterFunc(time.Hour, func() {
		switch {
		case !late:
			late = true
			s.expedite(q)
			q.timer.Reset(statusTimeout / 2)
		case s.forget(q):
			fn(nil, s.a.BusyWith())
		}
	})
	q.fn = func(st *State) {
		q.timer.Stop()
		fn(st, "")
	}
	s.add(q)
	s.a.put(item{kind: itemStatus, status: q})
	q.timer.Reset(statusTimeout / 2) // start the timer only now, because its callback expects q to be registered
}

// statusTimeout is how long a status request waits for the state machine.
const statusTimeout = time.Second
