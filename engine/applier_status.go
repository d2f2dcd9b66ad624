package engine

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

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
type asked struct {
	pressing  atomic.Bool // answer the requests before the next mailbox item
	mu        sync.Mutex
	questions []*statusQuestion
}

// statusRequest is a request for the applier's state. It is either answered by calling fn or withdrawn.
type statusQuestion struct {
	fn    func(*applyState) // called with nil if the applier has stopped
	timer *time.Timer
}

func (s *asked) add(q *statusQuestion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.questions = append(s.questions, q)
}

// expedite makes the applier answer q before its next mailbox item, unless q has already been answered.
func (s *asked) press(q *statusQuestion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.questions, q) {
		s.pressing.Store(true)
	}
}

// forget withdraws a request. It returns false if the request has already been answered.
func (s *asked) forget(q *statusQuestion) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.questions, q)
	if i >= 0 {
		s.questions = slices.Delete(s.questions, i, i+1)
	}
	if len(s.questions) == 0 {
		s.pressing.Store(false)
	}
	return i >= 0
}

// answerStatus answers all pending status requests with st.
func (a *applier) tell(st *applyState) {
	a.asked.mu.Lock()
	questions := a.asked.questions
	a.asked.questions = nil
	a.asked.pressing.Store(false)
	a.asked.mu.Unlock()
	for _, q := range questions {
		q.fn(st)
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

var callNames = [...]string{"a callback of a command, block or query", "StateMachine.Apply", "StateMachine.Query", "Hasher.StateHash", "StateMachine.Snapshot", "StateMachine.Restore"}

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
