package adminapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Sample is a replica's state hash after a slot.
type Sample struct {
	Slot wire.Slot `json:"slot"`
	Hash uint64    `json:"hash"`
	// Results is set if the hash covers only the results. The two kinds cannot be compared. In a list, only the last
	// sample says which kind the list has.
	Results bool `json:"results,omitempty"`
	// Log is the log checksum up to the slot. It stays on the node that took the sample.
	Log uint32 `json:"-"`
}

// samplesMax limits the state hashes kept per group, so that the Report of a node with 4,096 groups fits in
// wire.ControlBytesMax.
const samplesMax = 16

// A Sampler picks the slots at which a replica hashes its state, so that different replicas pick common slots without
// coordination.
//
// Under load, two replicas are rarely at the same slot when a status request arrives. So after each request, a replica
// also hashes its state at the next slot that is a multiple of 1, then of 2, then of 4, and so on. Two replicas that
// were d slots apart at the request usually reach a common sample within 2d slots. Because the gaps double, a request
// causes at most 64 hashes, and the sampling never has to be stopped.
type Sampler struct {
	next    wire.Slot // the next slot to sample; 0 before the first request
	samples []Sample
}

// Due reports whether a sample is wanted at the slot that was just applied. If so, the caller must hash the state and
// call Add.
func (s *Sampler) Due(slot wire.Slot) bool { return slot == s.next }

// Add records a sample that was due.
func (s *Sampler) Add(x Sample) {
	s.record(x)
	s.next = x.Slot + x.Slot&-x.Slot
}

// Request records the current state, restarts the sampling, and returns a copy of the recent samples.
func (s *Sampler) Request(now Sample) []Sample {
	s.record(now)
	s.next = now.Slot + 1
	return s.Recent()
}

// Recent returns a copy of the recent samples.
func (s *Sampler) Recent() []Sample { return slices.Clone(s.samples) }

func (s *Sampler) record(x Sample) {
	if n := len(s.samples); n > 0 && s.samples[n-1].Slot == x.Slot {
		s.samples = s.samples[:n-1]
	} else if n == samplesMax {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
	s.samples = append(s.samples, x)
}

func ofResults(samples []Sample) bool { return samples[len(samples)-1].Results }

// At returns the sample of a slot, with its kind, if the list has one.
func At(samples []Sample, slot wire.Slot) (Sample, bool) {
	i := slices.IndexFunc(samples, func(x Sample) bool { return x.Slot == slot })
	if i < 0 {
		return Sample{}, false
	}
	x := samples[i]
	x.Results = ofResults(samples)
	return x, true
}

// Differ compares two replicas' samples at the last slot that both have. slot is 0 if there is none.
func Differ(a, b []Sample) (slot wire.Slot, differ bool) {
	for _, x := range slices.Backward(a) {
		if y, ok := At(b, x.Slot); ok && y.Results == ofResults(a) {
			return x.Slot, y.Hash != x.Hash
		}
	}
	return 0, false
}

// A Comparison collects the samples of one group's replicas over several requests. The zero value is empty.
type Comparison struct {
	first  map[wire.NodeID]wire.Slot // each replica's slot when it was first asked
	hashes map[wire.Slot]map[wire.NodeID]uint64
	hasher bool // the hashes come from an engine.Hasher
}

// Add adds the samples from one replica's report. It ignores samples that predate the replica's first report in this
// comparison, because the state may have diverged, or been repaired, since they were taken.
func (c *Comparison) Add(node wire.NodeID, samples []Sample) {
	if len(samples) == 0 || c.hasher && ofResults(samples) {
		return
	}
	if c.first == nil || !c.hasher && !ofResults(samples) {
		c.hasher = !ofResults(samples)
		c.first, c.hashes = map[wire.NodeID]wire.Slot{}, map[wire.Slot]map[wire.NodeID]uint64{}
	}
	if _, asked := c.first[node]; !asked {
		c.first[node] = samples[len(samples)-1].Slot
	}
	for _, x := range samples {
		if x.Slot < c.first[node] {
			continue
		}
		if c.hashes[x.Slot] == nil {
			c.hashes[x.Slot] = map[wire.NodeID]uint64{}
		}
		c.hashes[x.Slot][node] = x.Hash
	}
}

// Has reports whether the node has contributed a sample.
func (c *Comparison) Has(node wire.NodeID) bool {
	_, ok := c.first[node]
	return ok
}

// Conflict looks for a slot at which the replicas' hashes differ. If there are several, it picks the one that the most
// nodes have sampled. sides groups the nodes by their hash at that slot, largest group first. It is empty if all hashes
// agree.
func (c *Comparison) Conflict() (slot wire.Slot, sides [][]wire.NodeID) {
	most := 0
	for _, s := range slices.Sorted(maps.Keys(c.hashes)) {
		byHash := map[uint64][]wire.NodeID{}
		for node, hash := range c.hashes[s] {
			byHash[hash] = append(byHash[hash], node)
		}
		if len(byHash) > 1 && len(c.hashes[s]) > most {
			slot, sides, most = s, largestFirst(byHash), len(c.hashes[s])
		}
	}
	return slot, sides
}

// Uncompared returns the nodes whose state could not be compared with the majority's. Two nodes count as compared if
// they have sampled the same slot, or if both have been compared with a third node.
func (c *Comparison) Uncompared() []wire.NodeID {
	set := map[wire.NodeID]wire.NodeID{} // maps each node to a label; nodes with the same label have been compared
	for node := range c.first {
		set[node] = node
	}
	for _, nodes := range c.hashes {
		var into wire.NodeID
		for node := range nodes {
			from := set[node]
			into = cmp.Or(into, from)
			for n := range set {
				if set[n] == from {
					set[n] = into
				}
			}
		}
	}
	sets := map[wire.NodeID][]wire.NodeID{}
	for node, s := range set {
		sets[s] = append(sets[s], node)
	}
	if len(sets) < 2 {
		return nil
	}
	return slices.Concat(largestFirst(sets)[1:]...)
}

func largestFirst[K comparable](sets map[K][]wire.NodeID) [][]wire.NodeID {
	for _, nodes := range sets {
		slices.Sort(nodes)
	}
	return slices.SortedFunc(maps.Values(sets), func(a, b []wire.NodeID) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a[0], b[0]))
	})
}
