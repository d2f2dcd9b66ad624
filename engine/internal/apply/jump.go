package apply

import (
	"errors"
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

// finishJump saves the state under the new slot. While another snapshot is open, it leaves that to RetrySnapshot.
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
	if err := a.saveJump(); errors.Is(err, snapshotter.ErrStopping) {
		a.dead = true
	} else if err != nil {
		a.stopOn(fmt.Errorf("engine: a recovered cluster must save its state before it serves, which failed; "+
			"correct the cause and start the node again: %w", err))
	} else {
		a.publishRestored()
	}
}

func (a *Applier) saveJump() error {
	if a.store != nil {
		if err := a.store.commit(true); err != nil {
			return err
		}
		if a.snapshots.CommittedSlot() < a.applied {
			return a.snapshots.CommitFault()
		}
		a.snapshots.Jumped(a.applied)
		return nil
	}
	view, err := a.view()
	if err != nil {
		return fmt.Errorf("StateMachine.Snapshot: %w", err)
	}
	a.c.Snapshotting.Inc()
	return a.snapshots.WriteJump(a.position(), a.freeze(view))
}
