package apply

import (
	"math/bits"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
)

// Commands wait while a typed state is hashed, so its replicas cannot sample it at as many slots as health.Sampler picks.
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
)

// stateHashes holds the hashes of an upkeep.Typed.
type stateHashes struct {
	last     upkeep.StateHash
	valid    bool   // last describes the state after the number of commands below
	commands uint64 // see session.Table.Commands
	cost     int64  // of the last hash, in nanoseconds
	ended    int64  // when it ended, by Host.Now

	next    int64     // the replicated time of the next sample; 0 before the first request
	sampled int64     // when the last periodic sample ended, by Host.Now
	askedAt wire.Slot // the applied slot at the last request
	samples health.Sampler
}

func (h *stateHashes) shortestPeriod() int64 {
	return 1 << bits.Len64(max(uint64(h.last.Bytes)*periodNanosPerByte, periodNanosMin))
}

// schedule makes the next sample due at the next multiple of period.
func (h *stateHashes) schedule(now, period int64) { h.next = now - now%period + period }

// samplesState reports whether the samples are hashes of a typed state.
func (a *Applier) samplesState() bool { return a.hasSchema() && !a.typed.Outgrown() }

// hashState returns the hash of the typed state. It returns false if the last hash ended less than factor*cost ago.
func (a *Applier) hashState(factor int64) (hash upkeep.StateHash, ok bool) {
	h := &a.typed.hashes
	if !h.valid || h.commands != a.sessions.Commands {
		began := a.host.Now()
		if h.cost > 0 && began-h.ended < factor*h.cost {
			return hash, false
		}
		a.enter(callHash)
		last, err := a.typed.HashState() // the next snapshot reports an error
		a.enter(callNone)
		h.last = last
		h.valid = err == nil
		h.commands = a.sessions.Commands
		h.ended = a.host.Now()
		h.cost = h.ended - began
		if last.Unsaved {
			a.snapshots.VersionRose(a.applied)
			a.put(item{kind: itemSnapshot})
		}
	}
	hash = h.last
	if hash.Partial { // only the results can show a difference in the rest
		hash.Sum ^= a.sessions.Results
	}
	return hash, h.valid
}

func (a *Applier) sampleState(factor int64) {
	if hash, ok := a.hashState(factor); ok {
		a.typed.hashes.samples.Add(health.Sample{Slot: a.applied, Hash: hash.Sum})
	}
}

// sampleStateIfDue follows each slot.
func (a *Applier) sampleStateIfDue() {
	h := &a.typed.hashes
	if h.next == 0 || a.sessions.Time < h.next {
		return
	}
	if a.host.Now()-h.sampled >= replayFactor*h.cost { // a replica that catches up passes many periods at once
		a.sampleState(0)
		h.sampled = a.host.Now()
	}
	shortest := h.shortestPeriod()
	ended := h.next & -h.next // the longest period that ends at this time
	period := min(ended, shortest*periodGrowthMax/periodGrowth) * periodGrowth
	h.schedule(a.sessions.Time, max(period, shortest))
}

// stateSamples is Samples for a typed state. urgent says that an operator waits for a comparison.
func (a *Applier) stateSamples(urgent bool) []health.Sample {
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
	return h.samples.Recent()
}
