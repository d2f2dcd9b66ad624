package quorumclock

import (
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Tolerance is how far a node's own clock may be ahead of the majority's and still count. A peer's reading is late by the
// time that it has travelled, so without it correct clocks would give a time in the past.
const Tolerance = 250 * time.Millisecond

// readings holds the last reading of each peer's wall clock. It is safe for concurrent use. Times are in nanoseconds.
//
// A reading never expires, and advances with this node's monotonic clock. A peer that is down thus still helps to outvote
// a wrong clock.
type readings struct {
	mu      sync.Mutex
	offsets map[wire.NodeID]int64 // a peer's wall clock, minus this node's monotonic clock
}

// record notes that a peer's clock has shown wall, at the latest when the monotonic clock showed now. It reports whether
// that is the peer's first reading.
func (r *readings) record(peer wire.NodeID, wall, now int64) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offsets == nil {
		r.offsets = map[wire.NodeID]int64{}
	}
	_, known := r.offsets[peer]
	r.offsets[peer] = wall - now
	return !known
}

// agreed returns the latest time that a majority of the voters' clocks have reached. own is the wall clock of the node
// self. ok is false if no majority has been heard.
func (r *readings) agreed(voters []wire.Member, self wire.NodeID, own, now int64) (wall int64, ok bool) {
	clocks := make([]int64, 0, wire.NodesMax)
	r.mu.Lock()
	for _, m := range voters {
		if m.Node == self {
			clocks = append(clocks, own)
		} else if offset, ok := r.offsets[m.Node]; ok {
			clocks = append(clocks, now+offset)
		}
	}
	r.mu.Unlock()
	majority := len(voters)/2 + 1
	if len(clocks) < majority {
		return 0, false
	}
	slices.Sort(clocks)
	reached := clocks[len(clocks)-majority]
	if own > reached && own-reached <= int64(Tolerance) {
		return own, true
	}
	return reached, true
}
