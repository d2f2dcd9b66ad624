package apply

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/internal/snapshotter"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/snapshot"
)

// The log of a recovered cluster has a jump to a much higher slot; see package numbering. No replica executes the slots in
// between. Each saves its state under the new slot, and from there on acts as if a peer had sent that snapshot.

// startJump executes c if it is a jump, and reports whether it is.
func (a *Applier) startJump(c *paxos.Chosen) bool {
	target := numbering.Target(c.Value)
	if target <= c.Slot {
		return false
	}
	a.jump = &snapshotter.Position{Slot: target, Ballot: c.Ballot, Checksum: c.Checksum}
	a.shared.jumping.Store(true)
	a.finishJump()
	return true
}

// finishJump saves the state under the new slot. While another snapshot is open, and after a failed write, it
// leaves that to RetrySnapshot. The new slot is not published until then.
func (a *Applier) finishJump() {
	if !a.snapshots.Claim() {
		return
	}
	defer a.snapshots.Unclaim()
	p := *a.jump
	if m, ok := a.sm.(numbering.Machine); ok {
		m.Renumber(p.Slot)
	}
	a.applied = p.Slot
	a.ballot = p.Ballot
	a.checksum = p.Checksum
	a.Skips.load(snapshot.Meta{Slot: p.Slot})
	a.Typed.stateReplaced()
	saved, err := a.saveJump()
	a.stopOn(err)
	if saved {
		a.publishRestored()
	}
}

// saveJump reports whether the state is durable. An error is fatal.
func (a *Applier) saveJump() (saved bool, err error) {
	if a.store != nil {
		if err := a.store.commit(true); err != nil || a.snapshots.CommittedSlot() < a.applied {
			return false, err
		}
		a.snapshots.Jumped(a.applied)
		return true, nil
	}
	view, err := a.view()
	if err != nil {
		return false, fmt.Errorf("engine: a restored or refounded cluster must take a snapshot before it serves; "+
			"correct the cause and start the node again: %w", err)
	}
	a.c.Snapshotting.Inc()
	return a.snapshots.WriteJump(a.position(), a.freeze(view)), nil
}
