package monitor

import (
	"slices"
	"sync"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/wire"
)

// This file is the failure detector of a node with several groups. It uses the frames of all groups to decide
// which peers are up, so that idle groups need no heartbeats of their own.

// detector tracks which peers are up. Heard and Up are safe for concurrent use. Only one goroutine may call Tick.
type detector struct {
	least, most int // bounds of the timeout, in ticks

	mu  sync.Mutex              // serializes additions to the peer list below
	all atomic.Pointer[[]*peer] // every peer that has ever sent a frame
	up  atomic.Pointer[[]wire.NodeID]
}

// newDetector returns a detector whose timeout adapts between least and most ticks. If least is 0, it is always most.
func newDetector(least, most int) *detector {
	d := &detector{least: least, most: most}
	d.all.Store(&[]*peer{})
	d.up.Store(&[]wire.NodeID{})
	return d
}

// Up returns the peers that were up at the last tick. The caller must not modify the slice.
func (d *detector) Up() []wire.NodeID { return *d.up.Load() }

// peer is the failure detector's state for one peer.
type peer struct {
	id    wire.NodeID
	heard atomic.Bool // a frame has arrived since the last tick

	// The remaining fields are owned by the caller of Tick.
	away    bool
	silent  int    // ticks since the last frame
	samples int    // number of ticks in which a frame arrived
	longest [2]int // longest gap between frames, in ticks, in the current and the previous period
}

// trackedPeersMax is the most peers that a detector tracks. If a group has a member that is not tracked, the group
// keeps sending heartbeats even when idle.
const trackedPeersMax = 4 * wire.NodesMax

// Heard records that a frame has arrived from peer id.
func (d *detector) Heard(id wire.NodeID) {
	for _, a := range *d.all.Load() {
		if a.id == id {
			if !a.heard.Load() {
				a.heard.Store(true)
			}
			return
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	all := *d.all.Load()
	if len(all) < trackedPeersMax && !slices.ContainsFunc(all, func(a *peer) bool { return a.id == id }) {
		a := &peer{id: id, away: true}
		a.heard.Store(true)
		all = append(slices.Clone(all), a)
		d.all.Store(&all)
	}
}

// Tick returns the peers that have come back and those that have timed out since the last tick.
func (d *detector) Tick() (back, gone []wire.NodeID) {
	var up []wire.NodeID
	for _, a := range *d.all.Load() {
		if a.heard.Swap(false) {
			if a.away {
				back, a.away = append(back, a.id), false
			}
			a.note(a.silent + 1)
			a.silent = 0
		} else if a.silent++; !a.away && a.silent >= a.timeout(d.least, d.most) {
			gone, a.away = append(gone, a.id), true
		}
		if !a.away {
			up = append(up, a.id)
		}
	}
	if len(back)+len(gone) > 0 {
		d.up.Store(&up)
	}
	return back, gone
}

// period is the number of samples in one measurement period, about half a minute of heartbeats by default. A
// long gap between a peer's frames affects that peer's timeout for at most two periods.
const period = 1500

// note records a gap of the given number of ticks between two frames.
func (a *peer) note(ticks int) {
	if a.samples++; a.samples%period == 0 {
		a.longest[0], a.longest[1] = 0, a.longest[0]
	}
	a.longest[0] = max(a.longest[0], ticks)
}

// timeout returns the number of ticks without a frame after which the peer is considered down. Like a follower's
// election timeout, it adapts to the observed gaps.
func (a *peer) timeout(least, most int) int {
	if least == 0 || a.samples < period/10 {
		return most
	}
	return min(most, max(least, 4*max(a.longest[0], a.longest[1])))
}
