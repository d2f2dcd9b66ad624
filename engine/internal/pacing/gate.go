package pacing

import (
	"time"

	"github.com/paxbench/paxbench/internal/aligned"
)

// A Gate keeps a least time between the small batches of one node. When it opens, every group that was waiting may send
// one batch, so that these share their sync and their packets. The zero value holds nothing back. It is safe for
// concurrent use.
type Gate struct {
	fixed              bool
	interval, openedAt aligned.Int64
}

// Interval returns the least time between two openings.
func (g *Gate) Interval() int64 { return g.interval.Load() }

// Fix sets the user's interval, unless it is nil. Such an interval also holds batches that cannot grow. Fix must be
// called before the other methods.
func (g *Gate) Fix(interval *time.Duration) {
	if interval != nil {
		g.fixed = true
		g.interval.Store(int64(*interval))
	}
}

// Fixed reports whether the user has set the interval.
func (g *Gate) Fixed() bool { return g.fixed }

// Adapt sets the interval, unless it is fixed. A batch that is already waiting may still wait for the old one.
func (g *Gate) Adapt(interval time.Duration) {
	if !g.fixed {
		g.interval.Store(int64(interval))
	}
}

// GateState is the state of a Gate at one time. A group decides by one such state whether its batch leaves and when it
// must wake up. Otherwise the gate could open in between, and the batch would get neither.
type GateState struct{ Interval, openedAt int64 }

// State returns the current state.
func (g *Gate) State() GateState { return GateState{g.Interval(), g.openedAt.Load()} }

// Wait returns how much longer a batch must wait whose first command was queued at the given time.
func (s GateState) Wait(now, queuedAt int64) int64 {
	if s.openedAt == 0 || min(queuedAt, now) < s.openedAt { // a simulated clock may jump back
		return 0
	}
	return s.openedAt + s.Interval - now
}

// Pass records that a batch has left.
func (g *Gate) Pass(now int64) {
	if s := g.State(); s.Interval > 0 && s.Wait(now, now) <= 0 {
		g.openedAt.Store(now)
	}
}

// Peak is the most commands that a group has recently had at one time. If that many are queued, all callers of a closed
// loop are waiting, and their batch cannot grow. An open loop rarely reaches its peak.
type Peak struct{ current, previous, batches int }

// peakBatches is the least number of batches for which a peak is remembered.
const peakBatches = 64

func (p *Peak) Note(commands int) { p.current = max(p.current, commands) }
func (p *Peak) Commands() int     { return max(p.current, p.previous) }

func (p *Peak) Sent() {
	p.batches++
	if p.batches == peakBatches {
		*p = Peak{previous: p.current}
	}
}
