package apply

import (
	"math/bits"
	"sync"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// A typed state is costly to hash, so its replicas cannot sample it at as many slots as adminapi.Sampler picks.
// They pick common slots by the replicated time instead: the first slot of each period. After a request of 'status', the
// period is a few times the cost of a hash. It then grows with each sample.
const (
	periodNanosPerByte = 48      // of the shortest period, which is then rounded up to a power of two
	periodNanosMin     = 1 << 25 // longer than the time between the requests to two replicas
	periodGrowth       = 8
	periodGrowthMax    = 256

	// A hash is skipped unless this many times its cost have passed since the last one.
	replayFactor  = 2
	urgentFactor  = 20
	routineFactor = 200

	clonesMax = 2 // that wait to be hashed: one for a request, and one for the end of its period
)

// stateHashes holds the hashes of an upkeep.Typed.
type stateHashes struct {
	a *Applier

	pending  func() (upkeep.StateHash, error) // returns the hash after the number of commands below; it may be nil
	commands uint64                           // see session.Table.Commands
	next     int64                            // the replicated time of the next sample; 0 before the first request
	askedAt  wire.Slot                        // the applied slot at the last request
	tail     chan struct{}                    // closed when the last function given to inTurn has returned

	// The functions given to inTurn write these.
	samples adminapi.Sampler
	clones  atomic.Int32  // the states that wait to be hashed
	bytes   aligned.Int64 // of the last hash
	cost    aligned.Int64 // of the last hash, in nanoseconds
	ended   aligned.Int64 // when it ended, by Host.Now
	sampled aligned.Int64 // when the last periodic sample ended
}

func (h *stateHashes) shortestPeriod() int64 {
	return 1 << bits.Len64(max(uint64(h.bytes.Load())*periodNanosPerByte, periodNanosMin))
}

// schedule makes the next sample due at the next multiple of period.
func (h *stateHashes) schedule(now, period int64) { h.next = now - now%period + period }

// inTurn runs fn after the functions of earlier calls. It does so in the background if the state can be cloned.
func (h *stateHashes) inTurn(fn func()) {
	if !h.a.Typed.sm.Clones() {
		fn()
		return
	}
	previous := h.tail
	done := make(chan struct{})
	h.tail = done
	run := func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		fn()
	}
	if !h.a.c.Go(run) {
		run()
	}
}

// hashed reports whether the present state has been hashed, or is being hashed.
func (h *stateHashes) hashed() bool {
	return h.pending != nil && h.commands == h.a.sessions.Commands
}

// presentHash returns a function that gives the hash of the present state, and may run later on any goroutine.
func (h *stateHashes) presentHash() func() (upkeep.StateHash, error) {
	if !h.hashed() {
		h.pending = h.startHash()
		h.commands = h.a.sessions.Commands
	}
	pending := h.pending
	results := h.a.sessions.Results
	return func() (upkeep.StateHash, error) {
		hash, err := pending()
		if hash.Partial { // only the results can show a difference in the rest
			hash.Sum ^= results
		}
		return hash, err
	}
}

// hashState passes the hash of the typed state to fn, in turn. The next snapshot reports an error too.
func (h *stateHashes) hashState(fn func(upkeep.StateHash, error)) {
	hash := h.presentHash()
	h.inTurn(func() { fn(hash()) })
}

// startHash does the part of a hash for which commands must wait, and returns the rest.
func (h *stateHashes) startHash() func() (upkeep.StateHash, error) {
	began := h.a.host.Now()
	h.a.enter(callHash)
	finish, failure := h.a.Typed.sm.HashLater()
	h.a.enter(callNone)
	pause := h.a.host.Now() - began
	h.clones.Inc()
	return sync.OnceValues(func() (hash upkeep.StateHash, err error) {
		defer h.clones.Dec()
		resumed := h.a.host.Now()
		if h.a.box.Closed() {
			return hash, api.ErrClosed
		}
		if err = failure; err == nil {
			hash, err = finish()
		}
		h.bytes.Store(int64(hash.Bytes))
		h.ended.Store(h.a.host.Now())
		h.cost.Store(pause + h.a.host.Now() - resumed)
		if hash.Unsaved {
			h.a.put(item{kind: itemCall, call: func() { h.a.snapshots.VersionRose(h.a.applied) }})
			h.a.put(item{kind: itemSnapshot})
		}
		return hash, err
	})
}

// sampleState records the hash of the typed state, unless the last hash ended less than factor*cost ago.
func (h *stateHashes) sampleState(factor int64) {
	cost := h.cost.Load()
	soon := cost > 0 && h.a.host.Now()-h.ended.Load() < factor*cost
	busy := h.clones.Load() >= clonesMax
	if (soon || busy) && !h.hashed() {
		return
	}
	x := adminapi.Sample{Slot: h.a.applied, Log: h.a.checksum}
	h.hashState(func(hash upkeep.StateHash, err error) {
		if err == nil {
			x.Hash = hash.Sum
			h.samples.Add(x)
		}
	})
}

// sampleStateIfDue follows each slot.
func (h *stateHashes) sampleStateIfDue() {
	if h.next == 0 || h.a.sessions.Time < h.next {
		return
	}
	if h.a.host.Now()-h.sampled.Load() >= replayFactor*h.cost.Load() { // a replica that catches up passes many periods at once
		h.sampleState(0)
		h.inTurn(func() { h.sampled.Store(h.a.host.Now()) })
	}
	shortest := h.shortestPeriod()
	ended := h.next & -h.next // the longest period that ends at this time
	period := min(ended, shortest*periodGrowthMax/periodGrowth) * periodGrowth
	h.schedule(h.a.sessions.Time, max(period, shortest))
}

// stateSamples is Samples for a typed state. urgent says that an operator waits for a comparison.
func (h *stateHashes) stateSamples(urgent bool, fn func([]adminapi.Sample)) {
	switch {
	case h.askedAt == h.a.applied: // the group is idle, so no period will end
		h.sampleState(0)
	case urgent:
		h.sampleState(urgentFactor)
	default:
		h.sampleState(routineFactor)
	}
	h.askedAt = h.a.applied
	if urgent {
		h.schedule(h.a.sessions.Time, h.shortestPeriod())
	} else if h.next == 0 {
		h.schedule(h.a.sessions.Time, h.shortestPeriod()*periodGrowthMax)
	}
	h.inTurn(func() { fn(h.samples.Recent()) })
}
