package engine

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/internal/health"
	"github.com/paxbench/paxbench/wire"
)

// applyState is the applier's part of a Status.
type applyState struct {
	applied  wire.Slot
	commands uint64
	sessions int
	hash     uint64
	hashed   bool
}

// statusRequests holds the pending requests for the applier's state.
type statusRequests struct {
	urgent   atomic.Bool // if set, the applier answers the requests before handling its next item
	mu       sync.Mutex
	requests []*statusRequest

	hashes health.Sampler // owned by the applier
}

// statusRequest is a request for the applier's state. It is either answered by calling fn or withdrawn.
type statusRequest struct {
	fn    func(*applyState) // called with nil if the applier has stopped
	timer *time.Timer
}

func (s *statusRequests) add(q *statusRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, q)
}

// expedite makes the applier answer q as soon as it finishes its current mailbox item. It does nothing if q has already
// been answered.
func (s *statusRequests) expedite(q *statusRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.requests, q) {
		s.urgent.Store(true)
	}
}

// forget withdraws a request. It returns false if the request has already been answered.
func (s *statusRequests) forget(q *statusRequest) bool {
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

// answerStatus answers all pending status requests with st.
func (a *applier) answerStatus(st *applyState) {
	a.status.mu.Lock()
	requests := a.status.requests
	a.status.requests = nil
	a.status.urgent.Store(false)
	a.status.mu.Unlock()
	for _, q := range requests {
		q.fn(st)
	}
}

// sampleHash records the state hash after the slot that was just applied, if a health report has asked for it.
func (a *applier) sampleHash() {
	if !a.status.hashes.Due(a.applied) {
		return
	}
	if hash, ok := a.stateHash(); ok {
		a.status.hashes.Add(health.Sample{Slot: a.applied, Hash: hash})
	}
}

// userCall identifies the application code that the applier is currently running.
type userCall uint32

const (
	callNone userCall = iota // no state machine call, but possibly a completion callback
	callApply
	callQuery
	callHash
	callSnapshot
	callRestore
)

var callNames = [...]string{"a callback of a command, block or query", "StateMachine.Apply", "StateMachine.Query",
	"Hasher.StateHash", "StateMachine.Snapshot", "StateMachine.Restore"}

// busyWith returns the name of the application call that the applier is running.
func (a *applier) busyWith() string { return callNames[a.calling.Load()] }

// enter records which state machine method the applier is about to call. Pass callNone after the method returns.
func (a *applier) enter(c userCall) { a.calling.Store(uint32(c)) }

// state returns the applier's state, or nil if a restore has failed.
func (a *applier) state() *applyState {
	if a.dead {
		return nil
	}
	st := &applyState{applied: a.applied, commands: a.sessions.Commands, sessions: a.sessions.Len()}
	st.hash, st.hashed = a.stateHash()
	return st
}
