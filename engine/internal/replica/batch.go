package replica

import (
	"math"

	"github.com/paxbench/paxbench/batching"
	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/apply"
	"github.com/paxbench/paxbench/engine/internal/request"
	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// This file connects the proposer to the loop: it decides which blocks the proposer gets, and whether it may run.

// leading reports whether this node accepts proposals. In the modes basic and fast, several nodes may.
func (l *Loop) leading() bool { return l.proposer != nil }

// startProposing makes this node accept proposals.
func (l *Loop) startProposing() {
	if l.leading() {
		return
	}
	l.proposer = newProposer(proposerConfig{
		mode:       l.c.Mode,
		batching:   l.c.Batching,
		window:     &l.window,
		gate:       l.c.Gate,
		core:       l.core,
		stamper:    &stamper{applier: l.applier, core: l.core, mode: l.c.Mode, time: l.c.BatchTime},
		host:       l.host,
		requests:   l.requests,
		count:      &l.Count,
		stages:     &l.c.Stages,
		proposedAt: &l.shared.proposedAt,
	})
}

// stopProposing fails all pending blocks; see proposer.close.
func (l *Loop) stopProposing(status wire.Status) {
	l.window.forget()
	if p := l.proposer; p != nil {
		l.proposer = nil
		p.close(status)
	}
}

// batch proposes batches until none is due, or the core is busy.
func (l *Loop) batch() {
	p := l.proposer
	if p == nil {
		l.gatherAll() // admit rejects them, because this node does not lead
		return
	}
	p.heldBack = l.awaitsJump()
	if !p.holds() {
		l.gatherSlot()
	}
	p.expire(l.now)
	if l.core.Yielding() {
		return // a leadership transfer is in progress
	}
	p.starved = l.room() <= 0
	if l.overloaded() || l.awaitsJump() {
		l.applier.ReportProgress() // ask the applier to wake the loop when it advances; see also awaitDurable
		return
	}
	for p.proposeNext(l.now, l.ballot, l.notLeading()) {
		l.gatherSlot()
	}
	if p.holds() {
		l.applier.ReportProgress() // if the applier is the bottleneck, retry as soon as it advances
	}
}

// wakeForNextBatch is called when the window may have room again. It schedules another iteration instead of proposing
// now. The clients that are being answered will soon send more commands, which makes the next batch larger.
func (l *Loop) wakeForNextBatch() {
	if l.batchDue() && !plant.Is(plant.RoomUnnoticed) {
		l.Nudge()
	}
}

// batchDue reports whether commands are ready to be proposed.
func (l *Loop) batchDue() bool {
	p := l.proposer
	if p == nil || l.core.Yielding() {
		return false
	}
	gatheredDue := l.singles.waiting && p.pacer.slotDue(l.now)
	return p.holds() || gatheredDue || p.pacer.ready(l.now)
}

// admit gives the proposer a client's block, which arrived at the given time, or rejects it.
func (l *Loop) admit(item batching.Item[api.Completion], arrived int64) {
	status := l.notLeading()
	var divergence *apply.Divergence
	if l.leading() && item.Block.Count() > 0 { // the repair may need directives
		divergence = l.applier.Hashes.Divergence()
	}
	switch refusal := l.host.Refusal(item.Frame.Len()); {
	case refusal != wire.StatusOK && (l.leading() || l.core.Status().Leader == 0):
		// The log cannot be written, for example because the disk is full, so reject the new block. A leader keeps the
		// blocks that it has already queued, and steps down if the problem lasts too long.
		status = refusal
	case divergence.Waits(), l.leading() && l.cluster.AwaitsInit():
		status = wire.StatusBusy
	case divergence.Refuses():
		item.Frame.Release()
		l.requests.RefuseDiverged(item.Waiter, divergence.Why)
		return
	case l.leading() && l.logFull.why != "":
		item.Frame.Release()
		l.requests.RefuseLogFull(item.Waiter, l.logFull.why)
		return
	case l.leading():
		l.plantExpiredProposed(&item)
		l.chargeBatches()
		if !l.memory.batches.Full() && l.proposer.add(l.now, arrived, item, l.applier.Portion()) {
			l.streak.arrived += item.Block.Count()
			return
		}
		l.requests.Count.Busy.Inc()
		status = wire.StatusBusy
	}
	item.Frame.Release()
	l.requests.Refuse(item.Waiter, status)
}

// gatherSlot admits as many Group.Go commands as belong in one slot. It does nothing before that slot is due.
func (l *Loop) gatherSlot() {
	pacer := &l.proposer.pacer
	pacer.ungathered = l.singles.bytes()
	if l.singles.waiting && pacer.slotDue(l.now) {
		l.singles.take(l.applier.Portion(), l.requests, l.admitGathered)
		pacer.ungathered = l.singles.bytes()
	}
}

// gatherAll admits or rejects all Group.Go commands.
func (l *Loop) gatherAll() {
	for l.singles.waiting {
		l.singles.take(math.MaxInt, l.requests, l.admitGathered)
	}
}

func (l *Loop) admitGathered(b *request.Gathered) {
	if b.Epoch != 0 && b.Epoch != l.ballot { // the job that sent it belongs to another leadership
		b.Frame.Release()
		l.requests.Refuse(b, l.notLeading())
		return
	}
	l.admit(batching.Item[api.Completion]{Frame: b.Frame, Block: b.Seal(), Waiter: b}, l.now)
}
