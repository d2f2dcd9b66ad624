package replica

import (
	"cmp"
	"math"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/pacing"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/wire"
)

// A pacer decides when a batch leaves. The method hold has the rules of timing, and packages pacing and linger give the
// reasons. A batch that is due may still wait for an overloaded node (Loop.batch) or a busy core (proposer.proposeNext).
type pacer struct {
	window    *window
	gate      *pacing.Gate
	bytesMax  int                               // of a batch, or 0 for the default
	batcher   *batching.Batcher[api.Completion] // only read
	inflights *inflightQueue                    // only read
	congested func() bool                       // the links to a quorum are full

	gateState pacing.GateState // read at the start of each iteration, and after each batch
	peak      pacing.Peak
	linger    pacing.Linger
	lockstep  pacing.Lockstep

	commands   int              // number of commands that have arrived since the last batch
	queuedAt   int64            // when the first of them was queued
	portion    int              // number of commands whose results fit into a slot; see gatherSlot
	blocked    []wire.SessionID // clients that have a block in the batcher, and send nothing until it is answered
	ungathered int              // size of the Group.Go commands that were waiting at the last call of gatherSlot
	sentAt     int64            // when the last batch left
	wasLarge   bool             // the last batch did not have to wait, because of its size
}

// A hold is a reason for which a batch waits.
type hold int

const (
	holdNone hold = iota
	holdInterval
	holdWindow
	holdPipeline
	holdLink
	holdClients
	holdDelay
)

// hold returns the first reason for which the next batch waits, and until when. Only an event ends the wait for a
// full window, so until is then now, as it is for holdNone.
func (p *pacer) hold(now int64) (why hold, until int64) {
	if wait := p.intervalWait(now); wait > 0 {
		return holdInterval, now + wait
	}
	if why := p.windowHold(); why != holdNone {
		return why, now
	}
	if at := p.slotTime(now); at > now {
		return holdPipeline, at
	}
	if p.linger.Awaited(now) > 0 {
		return holdClients, p.linger.Deadline()
	}
	if wait := p.lockstepWait(now); wait > 0 {
		return holdClients, now + wait
	}
	if at, ok := p.batcher.Deadline(); ok && !p.batcher.Ready(now, p.inflights.len(), p.window.max) {
		return holdDelay, at
	}
	return holdNone, now
}

// ready reports whether a batch should be proposed now.
func (p *pacer) ready(now int64) bool {
	if queued, _ := p.batcher.Len(); queued == 0 {
		return false
	}
	why, _ := p.hold(now)
	return why == holdNone
}

// deadline returns the time at which the loop must run for the next batch, even if nothing wakes it. gathering says that
// Group.Go commands may be waiting.
func (p *pacer) deadline(now int64, gathering bool) (at int64, ok bool) {
	queued, _ := p.batcher.Len()
	if awaited := p.linger.Awaited(now); awaited > 0 && p.intervalWait(now) <= 0 {
		// Only the last awaited block wakes the loop, so a single client needs no timer.
		return p.linger.Deadline(), queued+awaited > 1 || gathering
	}
	if queued == 0 && !gathering {
		return 0, false
	}
	_, until := p.hold(now)
	return until, until > now
}

// readGate takes the state of the node's gate, by which all decisions are made until the next call.
func (p *pacer) readGate() { p.gateState = p.gate.State() }

// intervalWait returns how much longer the batch waits for the node's batch interval.
func (p *pacer) intervalWait(now int64) int64 {
	queued, _ := p.batcher.Len() // the counted commands may have expired
	if p.gateState.Interval == 0 || p.commands == 0 || queued == 0 {
		return 0
	}
	if commands, bytes := p.growth(); commands <= 0 || bytes <= 0 {
		return 0
	}
	return p.gateState.Wait(now, p.queuedAt)
}

// growth returns how many more commands, or bytes, end the batch's wait for the interval.
func (p *pacer) growth() (commands, bytes int) {
	most := p.crowd()
	if !p.gate.Fixed() {
		most = min(most, p.peak.Commands())
	}
	return most - p.commands, p.largeBytes() - p.bytes()
}

// crowd returns the number of commands at which a batch stops waiting, because their results may fill half of a slot.
func (p *pacer) crowd() int { return p.portion/2 + 1 }

// lockstepWait returns how much longer the batch waits for the other callers of a closed loop.
func (p *pacer) lockstepWait(now int64) int64 {
	if !p.paced() || p.commands >= p.crowd() {
		return 0
	}
	return p.lockstep.Wait(now, p.inflights.len())
}

// paced reports whether the measured pace applies to the next batch.
func (p *pacer) paced() bool { return p.window.adapts() && !p.large() }

// large reports whether the waiting commands make a large batch.
func (p *pacer) large() bool { return p.bytes() >= p.largeBytes() }

// bytes returns the size of the waiting commands.
func (p *pacer) bytes() int {
	_, bytes := p.batcher.Len()
	return bytes + p.ungathered
}

// largeBytes returns the size of a large or a full batch.
func (p *pacer) largeBytes() int {
	return min(cmp.Or(p.bytesMax, pacing.LargeBytes), pacing.LargeBytes)
}

// slotDue reports whether the next slot may be used now.
func (p *pacer) slotDue(now int64) bool { return p.windowHold() == holdNone && now >= p.slotTime(now) }

// slotTime returns the earliest time for the next slot.
func (p *pacer) slotTime(now int64) int64 {
	if !p.paced() || now < p.sentAt { // a simulated clock may jump back
		return now
	}
	return p.sentAt + p.window.pace().Gap(p.inflights.len())
}

// slots returns how many slots may be in flight if the links have room.
func (p *pacer) slots() int { return p.window.slots(p.large()) }

// congestedSlots is the number of slots that a group may have in flight even if the links are full. So no group starves,
// a link has a frame to go on with, and a vote is always due that will wake the loop.
const congestedSlots = 2

// windowHold returns why no further slot may be in flight. While the links to a quorum are full, commands wait in the
// batcher, where they form larger batches, expire, or are refused as busy.
func (p *pacer) windowHold() hold {
	switch n := p.inflights.len(); {
	case n >= p.window.max:
		return holdWindow
	case n >= p.slots():
		return holdPipeline
	case n >= congestedSlots && p.congested():
		return holdLink
	}
	return holdNone
}

// spareBlocks returns how many new blocks could only be queued, and so need not wake the loop.
func (p *pacer) spareBlocks(now int64) int32 {
	if p.windowHold() != holdNone && !p.wasLarge {
		return math.MaxInt32
	}
	return int32(max(p.linger.Awaited(now)-1, 0))
}

// lingerBytes is the largest block whose client is awaited. Larger blocks gain more from overlapping with each other
// than from sharing a commit.
const lingerBytes = 4 << 10

// queued records that a client's block, which arrived at the given time, has been queued.
func (p *pacer) queued(now int64, b wire.Block, arrived int64, portion int) {
	if p.commands == 0 {
		p.queuedAt = now
	}
	p.commands += b.Count()
	p.portion = portion
	p.peak.Note(p.commands + p.inflights.commands)
	p.lockstep.Arrived(b.Count(), arrived)
	p.linger.Arrived(uint64(b.Session()), arrived)
	if b.First() != b.Acked() {
		p.linger.Overlapped(uint64(b.Session()))
	} else if b.Session() != 0 && len(b.Bytes()) <= lingerBytes && len(p.blocked) < pacing.LingerClientsMax {
		p.blocked = append(p.blocked, b.Session())
	}
}

// sent records that a batch of the given size has left the batcher.
func (p *pacer) sent(now int64, f *request.Inflight, bytes int) {
	if !f.Full {
		f.Blocked = append(f.Blocked, p.blocked...)
	}
	p.blocked = p.blocked[:0]
	f.Commands = p.commands
	p.commands = 0
	p.sentAt = now
	p.wasLarge = f.Full || bytes >= p.largeBytes()
	p.linger.Sent(now)
	p.peak.Sent()
	p.gate.Pass(now)
	p.readGate()
}

// chosen measures a batch that has been chosen, and starts the wait for its clients.
func (p *pacer) chosen(now int64, f *request.Inflight, lastSync int64) {
	p.window.meter.Chosen(f.Learned-f.Proposed, lastSync)
	latency, sync := p.window.meter.Times()
	p.lockstep.Replied(f.Commands, now, latency, sync)
	slots := p.slots()
	if p.windowHold() == holdLink {
		slots = p.inflights.len()
	}
	missed := max(latency/int64(slots), sync) // a command that misses a batch waits for the next slot or sync
	for _, id := range f.Blocked {
		p.linger.Replied(uint64(id), 1, now, missed)
	}
}
