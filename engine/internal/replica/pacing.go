package replica

import (
	"cmp"
	"math"

	"github.com/paxbench/paxbench/engine/internal/linger"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// This file decides when a batch leaves. Packages pacing and linger give the reasons.

// pacer holds what that decision needs to know of earlier batches.
type pacer struct {
	meter      pacing.Meter
	linger     linger.Tracker
	lockstep   linger.Lockstep
	commands   int              // number of commands that have arrived since the last batch
	blocked    []wire.SessionID // clients that have a block in the batcher, and send nothing until it is answered
	sentAt     int64            // when the last batch left
	ungathered int              // size of the Group.Go commands that were waiting at the last call of gatherSlot
	crowded    bool             // the results of more commands might not fit into the slot; see gatherSlot
	wasLarge   bool             // the last batch did not have to wait, because of its size
}

// ready reports whether a batch should be proposed now.
func (l *Loop) ready() bool {
	if !l.batcher.Ready(l.now, l.inflights.len(), l.c.Window) || !l.slotDue() {
		return false
	}
	return l.pacer.linger.Awaited(l.now) == 0 && l.lockstepWait() <= 0
}

// lockstepWait returns how much longer the batch waits for the other callers of a closed loop.
func (l *Loop) lockstepWait() int64 {
	p := &l.pacer
	if !l.paced() || p.crowded {
		return 0
	}
	return p.lockstep.Wait(l.now, l.inflights.len())
}

// paced reports whether the next batch may have to wait although the window has room.
func (l *Loop) paced() bool { return l.shared.window.Load() == 0 && !l.large() }

// slotDue reports whether the next slot may be used now.
func (l *Loop) slotDue() bool { return l.inflights.len() < l.window() && l.now >= l.slotTime() }

// slotTime returns the earliest time for the next slot.
func (l *Loop) slotTime() int64 {
	p := &l.pacer
	if !l.paced() || l.now < p.sentAt { // a simulated clock may jump back
		return l.now
	}
	return p.sentAt + l.batchPace().Gap(l.inflights.len())
}

// slotWindow returns how many slots may be in flight if the links have room.
func (l *Loop) slotWindow() int {
	if n := int(l.shared.window.Load()); n > 0 {
		return n
	}
	if l.large() {
		return l.c.Window
	}
	return l.batchPace().Slots
}

func (l *Loop) batchPace() pacing.Pace {
	return l.pacer.meter.Pace(l.c.Window, l.c.Load.roundTrip.Load())
}

// large reports whether the waiting commands make a large or a full batch.
func (l *Loop) large() bool {
	_, bytes := l.batcher.Len()
	return bytes+l.pacer.ungathered >= l.largeBytes()
}

func (l *Loop) largeBytes() int {
	return min(cmp.Or(l.c.Batching.BytesMax, pacing.LargeBytes), pacing.LargeBytes)
}

// BatchDeadline returns the time at which the next batch stops waiting for returning clients, for its slot or for the
// batch delay.
func (l *Loop) BatchDeadline() (nanos int64, ok bool) {
	if !l.leading {
		return 0, false
	}
	queued, _ := l.batcher.Len()
	if awaited := l.pacer.linger.Awaited(l.now); awaited > 0 {
		// The last awaited block wakes the loop, so a single client needs no timer.
		return l.pacer.linger.Deadline(), queued+awaited > 1 || l.gathering
	}
	if queued == 0 && !l.gathering || l.inflights.len() >= l.window() {
		return 0, false
	}
	if at := l.slotTime(); at > l.now {
		return at, true
	}
	if wait := l.lockstepWait(); wait > 0 {
		return l.now + wait, true
	}
	at, ok := l.batcher.Deadline()
	return at, ok && at > l.now // if the time has passed, the batch waits for an event
}

// spareBlocks returns how many new blocks could only be queued, and so need not wake the loop.
func (l *Loop) spareBlocks() int32 {
	if l.inflights.len() >= l.window() && !l.pacer.wasLarge {
		return math.MaxInt32
	}
	return int32(max(l.pacer.linger.Awaited(l.now)-1, 0))
}

// noteWakeup measures how long the loop has waited for a CPU since it was woken at the given time, if that is not 0.
func (l *Loop) noteWakeup(at int64) {
	if at != 0 {
		l.pacer.meter.Woken(l.now - at)
		l.shared.interval.Store(l.pacer.meter.Interval())
	}
}

// lingerBytes is the largest block whose client is awaited. Larger blocks gain more from overlapping with each other
// than from sharing a commit.
const lingerBytes = 4 << 10

// noteArrival records that a client's block has been queued.
func (l *Loop) noteArrival(b wire.Block, at int64) {
	p := &l.pacer
	l.arrived += b.Count()
	p.commands += b.Count()
	p.crowded = 2*p.commands > l.applier.Portion()
	p.lockstep.Arrived(b.Count(), at)
	p.linger.Arrived(uint64(b.Session()), at)
	if b.First() != b.Acked() {
		p.linger.Overlapped(uint64(b.Session()))
	} else if b.Session() != 0 && len(b.Bytes()) <= lingerBytes && len(p.blocked) < linger.ClientsMax {
		p.blocked = append(p.blocked, b.Session())
	}
}

// noteSent records that a batch of the given size has left the batcher.
func (l *Loop) noteSent(f *request.Inflight, bytes int) {
	p := &l.pacer
	if !f.Full {
		f.Blocked = append(f.Blocked, p.blocked...)
	}
	p.blocked = p.blocked[:0]
	f.Commands = p.commands
	p.commands = 0
	p.crowded = false
	p.linger.Sent(l.now)
	p.sentAt = l.now
	p.wasLarge = f.Full || bytes >= l.largeBytes()
}

// noteChosen measures a batch that has been chosen, and starts the wait for its clients.
func (l *Loop) noteChosen(f *request.Inflight) {
	p := &l.pacer
	p.meter.Chosen(f.Learned-f.Proposed, l.host.SyncNanos())
	latency, sync := p.meter.Times()
	p.lockstep.Replied(f.Commands, l.now, latency, sync)
	missed := max(latency/int64(l.window()), sync) // a command that misses a batch waits for the next slot or sync
	for _, id := range f.Blocked {
		p.linger.Replied(uint64(id), 1, l.now, missed)
	}
}
