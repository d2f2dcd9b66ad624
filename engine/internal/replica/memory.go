package replica

import (
	"github.com/paxbench/paxbench/internal/budget"
	"github.com/paxbench/paxbench/wire"
)

// memory holds a loop's accounts in the node's budget. budget.Budget describes the parts of the same names.
//
// Nothing wakes a loop when another group frees memory. A loop that waits for memory does not quiesce, and looks again
// at its next tick.
type memory struct {
	inbox, batches, votes, sync, reload, cache budget.Account

	replay   budget.Account // what the replay is reading, or has passed to the applier
	withheld budget.Account // see replayer.withheld

	taken int64 // values from peers that the core has stored in this iteration, and that no account has yet

	reserveAt wire.LSN // no further slot is taken beyond Config.SyncBacklog until this record is durable
}

func (m *memory) open(b *budget.Budget) {
	m.inbox.Part = b.Inbox
	m.batches.Part = b.Batches
	m.votes.Part = b.Votes
	m.sync.Part = b.Sync
	m.reload.Part = b.Reload
	m.replay.Part = b.Reload
	m.withheld.Part = b.Apply
	m.cache.Part = b.Cache
}

const (
	smallReply      = 512 // a promise or a recovery reply up to this size is not charged in the mailbox
	queuedSlotBytes = 512 // what a slot that waits for the state machine takes beside its frame
)

// chargeInbox charges a peer's frame for its time in the mailbox. ok is false if the frame must be dropped.
func (l *Loop) chargeInbox(kind wire.Kind, f *wire.Buffer) (cost int64, ok bool) {
	reply := kind == wire.KindPromise || kind == wire.KindHealReply
	requested := kind == wire.KindLearn || reply && f.Len() > smallReply
	if kind != wire.KindAccept && !requested {
		return 0, true
	}
	inbox := &l.memory.inbox
	cost = int64(f.Len())
	if requested && inbox.Part.Overdraft() > 0 { // new values must not keep the node from catching up
		inbox.Add(cost)
		return cost, true
	}
	return cost, inbox.Take(cost)
}

// applyRoom returns how many more bytes may wait for the state machine.
func (l *Loop) applyRoom() int64 {
	if l.core.Replaying() && l.c.Budget.Apply.Exhausted() { // a replay may take long, so it must not overdraw
		return 0
	}
	slots := int64(len(l.replay.withheld)) + max(int64(l.chosen)-int64(l.applier.Applied()), 0)
	return min(l.applier.Room(), l.memory.withheld.Room()) - slots*queuedSlotBytes
}

// room returns how many more bytes the disk and the state machine can queue for this group.
func (l *Loop) room() int64 { return min(l.memory.sync.Room(), l.applyRoom()) - l.memory.taken }

// overloaded reports whether the disk or the state machine is too far behind. An overloaded group drops peer frames and
// proposes nothing.
func (l *Loop) overloaded() bool {
	return l.room() <= 0 || l.SyncBacklog() > l.c.SyncBacklog || l.ApplyBacklog() > l.c.ApplyBacklog
}

// usesReserve reports whether an overloaded group takes m anyway, from the disk's reserve. It does so for an election
// or a recovery, and for the first slot after the chosen prefix, which values for later slots could keep out forever.
func (l *Loop) usesReserve(m *wire.Message) bool {
	disk := &l.memory.sync
	if max(disk.Room(), disk.Part.Limit()-disk.Part.Used()) <= l.memory.taken {
		return false
	}
	if m.Kind == wire.KindPrepare || m.Kind == wire.KindHealRequest {
		return l.SyncBacklog() <= l.c.SyncBacklog
	}
	if m.Slot != l.core.Status().Chosen+1 || l.applyRoom() <= l.memory.taken || l.core.Replaying() {
		return false
	}
	if l.SyncBacklog() <= l.c.SyncBacklog {
		return true
	}
	// Peers can choose one slot after the other without this node, so take only one for each write of its disk.
	if l.durable < l.memory.reserveAt {
		return false
	}
	l.memory.reserveAt = l.recorded + 1
	return true
}

// limitCore tells the core how much more data this node could take, and whether it may balance the leadership.
func (l *Loop) limitCore() {
	l.core.Crowded(l.SyncBacklog() > l.c.SyncBacklog/2 || l.ApplyBacklog() > l.c.ApplyBacklog/2)
	l.controls.SuspendBalancing(l.applier.Hashes.Divergence() != nil) // the operator chooses the leader, whose state is copied
	ahead := min(l.memory.votes.Allowance(), 2*max(l.applyRoom(), 0)) // once chosen, a value cannot be refused
	// A value that is dropped is sent again only after a timeout. So all groups together ask for no more than will fit
	// beside the new values that arrive meanwhile.
	fetch := min(l.room()/2, l.memory.inbox.Part.Share(), l.memory.votes.Part.Overdraft())
	fetch /= int64(max(l.c.Load.behind.Load(), 1))
	l.core.LimitMemory(ahead, max(fetch, 0))
	disk := &l.memory.sync
	l.controls.LimitReplies(max(disk.Room()/2, disk.Part.Share()/16), ahead)
}

// chargeMemory brings the accounts of the core and the batcher up to date.
func (l *Loop) chargeMemory() {
	ahead, applied := l.core.Memory()
	l.memory.votes.Set(ahead + l.core.Held().PromiseBytes)
	l.memory.cache.Set(applied)
	l.chargeBatches()
}

// awaitApplied makes sure that a quiescent group runs once more when its slots are applied, if it must then evict them.
func (l *Loop) awaitApplied() {
	if !l.quiescence.idle || l.chosen <= l.applied || l.core.ChosenBytes(l.applied+1, l.chosen) <= l.c.Budget.Tail(l.c.TailBytes) {
		return
	}
	l.applier.ReportProgress()
	if l.applier.Applied() > l.applied {
		l.Nudge()
	}
}

// chargeBatches charges the commands that the loop has taken from its mailbox and has not proposed.
func (l *Loop) chargeBatches() { l.memory.batches.Set(int64(l.proposer.waitingBytes())) }
