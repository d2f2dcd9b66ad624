package apply

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// A typed state is saved when its node closes, so that the next build does not execute this build's commands.

// SavesAtClose reports whether the state is typed and Typed.Close can save it. While the version is pending or the build is
// in doubt, a rollback needs the replay.
func (t *Typed) SavesAtClose() bool {
	_, replays := t.a.sm.(upkeep.Replaying)
	if t.sm == nil || replays || t.a.Version() < t.a.c.Version {
		return false
	}
	if !t.Edited() {
		return true
	}
	return t.build.accepted.Load() && t.Objection() == nil
}

// BeginClose keeps the leader from proposing any further batch. Call it only if SavesAtClose is true.
func (t *Typed) BeginClose() { t.closing.Store(true) }

// Closing reports whether BeginClose has been called.
func (t *Typed) Closing() bool { return t.closing.Load() }

// Close releases a typed state, if there is one. If save is set, it first takes a snapshot, unless the state may be
// wrong: the previous build must then get to replay the log. The applier and the snapshot writer must have stopped.
func (t *Typed) Close(save bool) error {
	if t.sm == nil {
		return nil
	}
	defer t.a.sessions.Release()
	if !save || t.a.dead || !t.SavesAtClose() || t.a.Replay.Running() {
		return nil
	}
	if t.a.sessions.Commands == 0 || t.a.applied <= t.a.snapshots.Newest() {
		return nil
	}
	if t.a.Hashes.Divergence() != nil {
		t.a.log.Warn("the state is not saved, because it differs from a peer's, so the next start replays the log")
		return nil
	}
	view, err := t.a.view()
	if err == nil {
		t.a.c.Snapshotting.Inc()
		err = t.a.snapshots.WriteLast(t.a.position(), t.a.freeze(view))
	}
	if err != nil {
		return fmt.Errorf("engine: the state was not saved, so the next start replays the log: start the same build, and take a snapshot "+
			"before you deploy another: %w", err)
	}
	return nil
}
