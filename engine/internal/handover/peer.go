package handover

import (
	"time"

	"github.com/paxbench/paxbench/wire"
)

// peer is what a Judge knows about another voter.
type peer struct {
	id      wire.NodeID
	heard   bool
	heardAt int64  // when the latest report arrived
	last    Report // only its Stamp remains once the peer has been silent for a window

	measured  bool          // roundTrip is valid
	roundTrip time.Duration // according to last
	trips     history       // a sample of the round trip for each step
	floor     time.Duration // the shortest round trip in the latest window without padding
	commits   series        // Report.Commit
	queues    series        // Report.Queue, since the peer began to pad

	stuck       bool // the peer leads, and its reports are late by more than a step
	reconnected bool // Judge.Clogged has named the peer since this node was last fast
}

// stale reports whether r is a duplicate, or has been overtaken. After a silence any report counts, because a reboot
// resets the peer's clock.
func (p *peer) stale(r Report, now int64, interval time.Duration) bool {
	return p.heard && r.Stamp <= p.last.Stamp && time.Duration(now-p.heardAt) <= window*interval
}

// receive takes a report that arrived at time now. since is when this node started.
func (p *peer) receive(r Report, now, since int64) {
	p.heard = true
	p.heardAt = now
	p.last = r
	p.measured = r.Echoes && r.Echo >= since && r.Echo <= now // the echo may be from before a restart
	p.roundTrip = max(time.Duration(now-r.Echo)-r.Held, 0)
	if r.HasCommit {
		p.commits.add(r.Commit)
	} else {
		p.commits = series{}
	}
	if r.Padded {
		p.queues.add(r.Queue)
	} else {
		p.queues = series{}
	}
}

// full reports whether the link to the peer is full already, and so gets no padding.
func (p *peer) full() bool { return p.last.Request != 0 || p.stuck }

// forget drops what a silent peer has said. It still gets an echo, from which it can tell that its reports are stuck.
func (p *peer) forget() {
	p.last = Report{Stamp: p.last.Stamp}
	p.measured = false
	p.stuck = false
	p.commits = series{}
	p.queues = series{}
}

// sample records and returns the current round trip. ok is false if the peer seems to be down.
//
// The time by which a report is overdue counts, in either direction. Otherwise a link with seconds of backlog would keep
// its last good value.
func (p *peer) sample(now int64, interval time.Duration) (trip time.Duration, ok bool) {
	silence := time.Duration(now - p.heardAt)
	if silence > window*interval {
		p.forget()
	}
	if !p.measured {
		return 0, false
	}
	trip = p.roundTrip + max(p.last.Held-2*interval, 0) + max(silence-2*interval, 0)
	p.trips.add(trip)
	p.stuck = p.last.Leads && trip-p.trips.best > interval
	return trip, true
}
