package duty

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// ClockTolerance is how far a node's own clock may be ahead of the majority's and still count. A peer's reading is late by the
// time that it has travelled, so without it correct clocks would give a time in the past.
const ClockTolerance = 250 * time.Millisecond

// readings holds the last reading of each peer's wall clock. It is safe for concurrent use. Times are in nanoseconds.
//
// A reading advances with this node's monotonic clock.
type readings struct {
	mu     sync.Mutex                                   // orders the calls of record
	latest atomic.Pointer[map[wire.NodeID]clockReading] // replaced, never modified, because every batch reads it
}

type clockReading struct {
	offset int64 // the peer's wall clock, minus this node's monotonic clock
	at     int64 // when it arrived, by the monotonic clock
}

func (r *readings) load() map[wire.NodeID]clockReading {
	if all := r.latest.Load(); all != nil {
		return *all
	}
	return nil
}

// record notes that a peer's clock has shown wall, at the latest when the monotonic clock showed now. It reports whether
// that is the peer's first reading.
func (r *readings) record(peer wire.NodeID, wall, now int64) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[wire.NodeID]clockReading{}
	maps.Copy(all, r.load())
	_, known := all[peer]
	all[peer] = clockReading{offset: wall - now, at: now}
	r.latest.Store(&all)
	return !known
}

// anyAge makes agreed use every reading that it needs.
const anyAge = math.MinInt64

// readingLife is the age after which a reading counts only if too few are newer. Its peer's clock may have been wrong when the
// peer went down, and must not form a majority with the next wrong one.
const readingLife = 3 * askInterval

// agreed returns the latest time that a majority of the voters' clocks have reached, by the readings that arrived after since.
// own is the wall clock of the node self. ok is false if no majority has been heard. It does not allocate.
func (r *readings) agreed(voters []wire.Member, self wire.NodeID, own, now, since int64) (wall int64, ok bool) {
	if wall, ok = r.reached(voters, self, own, now, max(since, now-int64(readingLife))); ok {
		return wall, true
	}
	return r.reached(voters, self, own, now, since)
}

// reached is agreed without a preference for newer readings.
func (r *readings) reached(voters []wire.Member, self wire.NodeID, own, now, since int64) (wall int64, ok bool) {
	clocks := make([]int64, 0, wire.NodesMax)
	all := r.load()
	for _, m := range voters {
		if m.Node == self {
			clocks = append(clocks, own)
		} else if x, ok := all[m.Node]; ok && x.at > since {
			clocks = append(clocks, now+x.offset)
		}
	}
	majority := len(voters)/2 + 1
	if len(clocks) < majority {
		return 0, false
	}
	slices.Sort(clocks)
	reached := clocks[len(clocks)-majority]
	if own > reached && own-reached <= int64(ClockTolerance) {
		return own, true
	}
	return reached, true
}
