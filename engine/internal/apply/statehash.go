package apply

import (
	"math/bits"
	"sync"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/aligned"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
)

// A typed state is costly to hash, so its replicas cannot sample it at as many slots as health.Sampler picks.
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
	pending  func() (upkeep.StateHash, error) // returns the hash after the number of commands below; it may be nil
	commands uint64                           // see session.Table.Commands
	next     int64                            // the replicated time of the next sample; 0 before the first request
	askedAt  wire.Slot                        // the applied slot at the last request
	tail     chan struct{}                    // closed when the last function given to inTurn has returned

	wantedUntil aligned.Int64 // see SampleStatesFor

	// The functions given to inTurn write these.
	samples health.Sampler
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

// samplesState reports whether the samples for the peers are hashes of a typed state. Commands wait for the hash of a large
// state only after SampleStatesFor.
func (a *Applier) samplesState() bool {
	if !a.hasSchema() {
		return false
	}
	until := a.typed.hashes.wantedUntil.Load()
	wanted := until != 0 && a.host.Now() < until
	return wanted || !a.typed.Outgrown() || a.typed.Clones()
}

// SampleStatesFor makes the replica hash its typed state for a while, however large it is.
func (a *Applier) SampleStatesFor(d time.Duration) {
	if a.typed != nil {
		a.typed.hashes.wantedUntil.Store(a.host.Now() + int64(d))
	}
}

// inTurn runs fn after the functions of earlier calls. It does so in the background if the state can be cloned.
func (a *Applier) inTurn(fn func()) {
	if !a.typed.Clones() {
		fn()
		return
	}
	h := &a.typed.hashes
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
	if !a.c.Go(run) {
		run()
	}
}

// hashed reports whether the present state has been hashed, or is being hashed.
func (a *Applier) hashed() bool {
	return a.typed.hashes.pending != nil && a.typed.hashes.commands == a.sessions.Commands
}

// hashState passes the hash of the typed state to fn, in turn. The next snapshot reports an error too.
func (a *Applier) hashState(fn func(upkeep.StateHash, error)) {
	h := &a.typed.hashes
	if !a.hashed() {
		h.pending = a.startHash()
		h.commands = a.sessions.Commands
	}
	pending := h.pending
	results := a.sessions.Results
	a.inTurn(func() {
		hash, err := pending()
		if hash.Partial { // only the results can show a difference in the rest
			hash.Sum ^= results
		}
		fn(hash, err)
	})
}

// startHash does the part of a hash for which commands must wait, and returns the rest.
func (a *Applier) startHash() func() (upkeep.StateHash, error) {
	h := &a.typed.hashes
	began := a.host.Now()
	a.enter(callHash)
	finish, failure := a.typed.HashLater()
	a.enter(callNone)
	pause := a.host.Now() - began
	h.clones.Inc()
	return sync.OnceValues(func() (hash upkeep.StateHash, err error) {
		defer h.clones.Dec()
		resumed := a.host.Now()
		if a.box.Closed() {
			return hash, api.ErrClosed
		}
		if err = failure; err == nil {
			hash, err = finish()
		}
		h.bytes.Store(int64(hash.Bytes))
		h.ended.Store(a.host.Now())
		h.cost.Store(pause + a.host.Now() - resumed)
		if hash.Unsaved {
			a.put(item{kind: itemCall, call: func() { a.snapshots.VersionRose(a.applied) }})
			a.put(item{kind: itemSnapshot})
		}
		return hash, err
	})
}

// sampleState records the hash of the typed state, unless the last hash ended less than factor*cost ago.
func (a *Applier) sampleState(factor int64) {
	h := &a.typed.hashes
	cost := h.cost.Load()
	soon := cost > 0 && a.host.Now()-h.ended.Load() < factor*cost
	busy := h.clones.Load() >= clonesMax
	if (soon || busy) && !a.hashed() {
		return
	}
	slot := a.applied
	a.hashState(func(hash upkeep.StateHash, err error) {
		if err == nil {
			h.samples.Add(health.Sample{Slot: slot, Hash: hash.Sum})
		}
	})
}

// sampleStateIfDue follows each slot.
func (a *Applier) sampleStateIfDue() {
	h := &a.typed.hashes
	if h.next == 0 || a.sessions.Time < h.next {
		return
	}
	if a.host.Now()-h.sampled.Load() >= replayFactor*h.cost.Load() { // a replica that catches up passes many periods at once
		a.sampleState(0)
		a.inTurn(func() { h.sampled.Store(a.host.Now()) })
	}
	shortest := h.shortestPeriod()
	ended := h.next & -h.next // the longest period that ends at this time
	period := min(ended, shortest*periodGrowthMax/periodGrowth) * periodGrowth
	h.schedule(a.sessions.Time, max(period, shortest))
}

// stateSamples is Samples for a typed state. urgent says that an operator waits for a comparison.
func (a *Applier) stateSamples(urgent bool, fn func([]health.Sample)) {
	h := &a.typed.hashes
	switch {
	case h.askedAt == a.applied: // the group is idle, so no period will end
		a.sampleState(0)
	case urgent:
		a.sampleState(urgentFactor)
	default:
		a.sampleState(routineFactor)
	}
	h.askedAt = a.applied
	if urgent {
		h.schedule(a.sessions.Time, h.shortestPeriod())
	} else if h.next == 0 {
		h.schedule(a.sessions.Time, h.shortestPeriod()*periodGrowthMax)
	}
	a.inTurn(func() { fn(h.samples.Recent()) })
}
