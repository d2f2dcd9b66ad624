package replica

import "github.com/paxbench/paxbench/engine/paxos"

// The methods in this file let a simulator inspect a loop between two iterations.

// Core returns the Paxos core.
func (l *Loop) Core() *paxos.Replica { return l.core }

// Quiescent reports whether the group is idle and so needs no ticks.
func (l *Loop) Quiescent() bool { return l.quiescence.idle }

// FlushDue reports whether output is waiting for Flush.
func (l *Loop) FlushDue() bool { return len(l.out.frames)+len(l.out.work) > 0 }

// Overlooked reports whether the loop has missed a wakeup, which is a bug. In that state, commands are ready to be
// proposed, but nothing will run the loop before the next tick.
func (l *Loop) Overlooked() bool {
	if !l.batchDue() || l.Due() {
		return false
	}
	awaitsTime := l.proposer.heldBack && l.c.BatchTime != nil // a peer's clock ends that wait
	if awaitsTime || l.awaitsJump() {
		return false
	}
	return !l.proposer.holds() && !l.proposer.starved && !l.overloaded()
}

// Usage holds the sizes of a loop's bounded queues.
type Usage struct {
	MailboxItems, MailboxBytes, BatcherBytes, Inflights, ReadBatches int
}

// Usage returns the current sizes.
func (l *Loop) Usage() Usage {
	items, bytes := l.inbox.mailbox.Len()
	u := Usage{MailboxItems: items, MailboxBytes: bytes, Inflights: l.proposer.inFlight(), ReadBatches: len(l.reads.pending)}
	if l.leading() {
		u.BatcherBytes = l.proposer.batcher.Held()
	}
	return u
}
