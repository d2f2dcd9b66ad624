package apply

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/internal/adminapi/health"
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

// statusRequests holds the pending requests for the applier's state.
type statusRequests struct {
	urgent   atomic.Bool // if set, the applier answers the requests before handling its next item
	sampling atomic.Bool // a request of ReadSamples is pending
	mu       sync.Mutex
	requests []*statusRequest

	hashes health.Sampler // owned by the applier
}

// statusRequest is a request for the applier's state. It is either answered by calling fn or withdrawn.
type statusRequest struct {
	fn    func(*State) // called with nil if the applier has stopped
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
func (a *Applier) answerStatus(st *State) {
	a.status.mu.Lock()
	requests := a.status.requests
	a.status.requests = nil
	a.status.urgent.Store(false)
	a.status.mu.Unlock()
	for _, q := range requests {
		q.fn(st)
	}
}

// sampleHash records the state hash after the slot that was just applied, if the sampler wants it.
func (a *Applier) sampleHash() {
	if a.samplesState() {
		a.sampleStateIfDue()
	}
	if !a.status.hashes.Due(a.applied) {
		return
	}
	if x, ok := a.sample(); ok {
		a.status.hashes.Add(x)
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
	callCommit
	callCheck
	callMigrate
)

var callNames = [...]string{"a callback of a command, block or query", "StateMachine.Apply", "StateMachine.Query",
	"Hasher.StateHash", "StateMachine.Snapshot", "StateMachine.Restore", "DiskStateMachine.Commit", "Checker.Check",
	"Migrator.MigrateVersion"}

// BusyWith returns the name of the application call that the applier is running.
func (a *Applier) BusyWith() string { return callNames[a.calling.Load()] }

// enter records which state machine method the applier is about to call. Pass callNone after the method returns.
func (a *Applier) enter(c userCall) {
	a.lap()
	a.calling.Store(uint32(c))
}

// state returns the applier's state, or nil if the state machine has failed.
func (a *Applier) state() *State {
	if a.dead {
		return nil
	}
	st := &State{Applied: a.applied, Commands: a.sessions.Commands, Sessions: a.sessions.Len()}
	st.Hash, st.Hashed = a.stateHash()
	return st
}

// ReadState passes the group's applied state to fn. It calls fn exactly once, and fn must not block.
//
// Normally the applier calls fn after it has worked through its current queue. Once half of statusTimeout has passed,
// it skips the queue and calls fn as soon as the running state machine call returns. After the full timeout, another
// goroutine calls fn with a nil state, and with the name of the state machine call that is stuck.
func (a *Applier) ReadState(fn func(st *State, busy string)) {
	q := &statusRequest{}
	late := false
	q.timer = time.AfterFunc(time.Hour, func() {
		switch {
		case !late:
			late = true
			a.status.expedite(q)
			q.timer.Reset(statusTimeout / 2)
		case a.status.forget(q):
			fn(nil, a.BusyWith())
		}
	})
	q.fn = func(st *State) {
		q.timer.Stop()
		fn(st, "")
	}
	a.status.add(q)
	a.put(item{kind: itemStatus, status: q})
	q.timer.Reset(statusTimeout / 2) // start the timer only now, because its callback expects q to be registered
}

// statusTimeout is how long a status request waits for the state machine.
const statusTimeout = time.Second

// Samples passes fn the hashes with which 'status' compares the replicas, and starts recording later ones. Call it only from
// a ReadState callback that has received a state.
func (a *Applier) Samples(fn func([]health.Sample)) {
	a.noteDrop(true)
	if a.hasSchema() && !a.typed.Outgrown() {
		a.stateSamples(true, fn)
	} else {
		fn(a.plainSamples())
	}
}

func (a *Applier) plainSamples() []health.Sample {
	x, ok := a.sample()
	if !ok {
		return nil
	}
	samples := a.status.hashes.Request(x)
	samples[len(samples)-1].Results = !a.Hasher()
	return samples
}

// ReadSamples is like Samples for the peers, once the applier has worked through its queue. It does nothing while an
// earlier call is pending, so that requests do not pile up behind a state machine that hangs.
func (a *Applier) ReadSamples(urgent bool, fn func([]health.Sample)) {
	if a.status.sampling.Swap(true) {
		return
	}
	done := func(samples []health.Sample) {
		a.status.sampling.Store(false)
		fn(samples)
	}
	q := &statusRequest{fn: func(st *State) {
		if st == nil {
			a.status.sampling.Store(false)
			return
		}
		a.noteDrop(true)
		if a.samplesState() {
			a.stateSamples(urgent, done)
		} else {
			done(a.plainSamples())
		}
	}}
	a.status.add(q)
	a.put(item{kind: itemStatus, status: q})
}

// sample returns the hash of a Hasher, or else the hash of the results.
func (a *Applier) sample() (x health.Sample, ok bool) {
	if !a.Hasher() {
		return health.Sample{Slot: a.applied, Hash: a.sessions.Results}, a.sessions.Results != 0
	}
	x.Slot = a.applied
	x.Hash, ok = a.stateHash()
	return x, ok
}
