package apply

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// A typed state is saved when its node closes, so that the next build does not execute this build's commands.

// SavesAtClose reports whether the state is typed and CloseTyped can save it. While the version is pending or the build is
// in doubt, a rollback needs the replay.
func (a *Applier) SavesAtClose() bool {
	_, replays := a.sm.(upkeep.Replaying)
	if a.typed == nil || replays || a.Version() < a.c.Version {
		return false
	}
	return !a.Edited() || a.typed.build.accepted.Load() && a.Objection() == nil
}

// BeginClose keeps the leader of a typed state machine from proposing any further batch.
func (a *Applier) BeginClose() { a.typed.closing.Store(true) }

// Closing reports whether BeginClose has been called.
func (a *Applier) Closing() bool { return a.typed != nil && a.typed.closing.Load() }

// CloseTyped releases a typed state, if there is one. If save is set, it first takes a snapshot. The applier and the
// snapshot writer must have stopped.
func (a *Applier) CloseTyped(save bool) error {
	if a.typed == nil {
		return nil
	}
	defer a.sessions.Release()
	if !save || a.dead || !a.SavesAtClose() {
		return nil
	}
	if a.sessions.Commands == 0 || a.applied <= a.snapshots.Newest() {
		return nil
	}
	view, err := a.view()
	if err == nil {
		a.c.Snapshotting.Inc()
		err = a.snapshots.WriteLast(a.position(), a.freeze(view))
	}
	if err != nil {
		return fmt.Errorf("engine: the state was not saved, so the next start replays the log: start the same build, and take a snapshot "+
			"before you deploy another: %w", err)
	}
	return nil
}
