package apply

import (
	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/internal/adminapi"
)

// Hashes samples an applier's state, so that replicas can be compared.
type Hashes struct {
	a          *Applier
	sampler    adminapi.Sampler
	sampling   atomic.Bool // a request of ReadSamples is pending
	divergence atomic.Pointer[Divergence]
}

// sampleHash records the state hash after the slot that was just applied, if the sampler wants it.
func (hs *Hashes) sampleHash() {
	if hs.a.Typed.HasSchema() {
		hs.a.Typed.hashes.sampleStateIfDue()
	}
	if !hs.sampler.Due(hs.a.applied) {
		return
	}
	if x, ok := hs.sample(); ok {
		hs.sampler.Add(x)
	}
}

// Samples passes fn the hashes with which the replicas are compared, and starts recording later ones. urgent says that an
// operator or a node waits for the comparison. Call it only from a ReadState callback that has received a state.
func (hs *Hashes) Samples(urgent bool, fn func([]adminapi.Sample)) {
	hs.a.Typed.noteDrop(true)
	if hs.a.Typed.HasSchema() {
		hs.a.Typed.hashes.stateSamples(urgent, fn)
	} else {
		fn(hs.plainSamples())
	}
}

// Large reports whether the state is typed, and takes long to hash. Call it only from a ReadState callback.
func (hs *Hashes) Large() bool { return hs.a.Typed.HasSchema() && hs.a.Typed.sm.Outgrown() }

// dropSamples drops the samples from before a reset of the results' hash, which would still differ from the peers'.
func (hs *Hashes) dropSamples() {
	hs.sampler = adminapi.Sampler{}
	if h := hs.a.Typed.hashes; h != nil {
		h.inTurn(func() { h.samples = adminapi.Sampler{} })
	}
}

func (hs *Hashes) plainSamples() []adminapi.Sample {
	x, ok := hs.sample()
	if !ok {
		return nil
	}
	samples := hs.sampler.Request(x)
	samples[len(samples)-1].Results = !hs.a.Hasher()
	return samples
}

// ReadSamples calls Samples once the applier has worked through its queue. It does nothing while an
// earlier call is pending, so that requests do not pile up behind a state machine that hangs.
func (hs *Hashes) ReadSamples(urgent bool, fn func([]adminapi.Sample)) {
	if hs.sampling.Swap(true) {
		return
	}
	done := func(samples []adminapi.Sample) {
		hs.sampling.Store(false)
		fn(samples)
	}
	q := &statusRequest{fn: func(st *State) {
		if st == nil {
			hs.sampling.Store(false)
			return
		}
		hs.Samples(urgent, done)
	}}
	hs.a.Status.add(q)
	hs.a.put(item{kind: itemStatus, status: q})
}

// sample returns the hash of a Hasher, or else the hash of the results.
func (hs *Hashes) sample() (x adminapi.Sample, ok bool) {
	x = adminapi.Sample{Slot: hs.a.applied, Hash: hs.a.sessions.Results, Log: hs.a.checksum}
	if !hs.a.Hasher() {
		return x, x.Hash != 0
	}
	x.Hash, ok = hs.stateHash()
	return x, ok
}

// stateHash returns the state machine's hash if it implements Hasher. As with queries, a panic is logged and does not
// stop the node.
func (hs *Hashes) stateHash() (hash uint64, ok bool) {
	if !hs.a.Hasher() {
		return 0, false
	}
	hs.a.enter(callHash)
	defer func() {
		hs.a.enter(callNone)
		if v := recover(); v != nil {
			hs.a.panicked("StateHash", v)
			hash, ok = 0, false
		}
	}()
	return hs.a.sm.(api.Hasher).StateHash(), true
}
