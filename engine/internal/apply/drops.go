package apply

import (
	"fmt"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/aligned"
	"github.com/paxbench/paxbench/wire"
)

// A value in a new field of a typed state is dropped. If a migration is pending, it may be data that the old build keeps
// elsewhere. The state is then unconfirmed until it has matched a peer's: it is not saved, not upgraded, and not shown to
// the peers, so every confirmation leads back to a replica that has dropped nothing.

// Under HoldUpgrade and after a restore, no old build may be left to confirm it. The leader then marks its batches, and a
// replica that drops such a value stops before it answers.

// drops is an applier's state for that rule.
type drops struct {
	first           atomic.Pointer[drop] // nil if nothing was dropped
	matched         aligned.Uint64       // the last slot at which a peer had the same hash
	withoutOldBuild atomic.Bool          // the last batch with commands had the pendingMark, or the state is a backup's
	marked          wire.Slot            // the last slot that had it

	strictFrom aligned.Uint64 // the slot at which withoutOldBuild last ended

	leftInFlight wire.Slot   // see LeftInFlight
	leftover     atomic.Bool // the last batch with commands was in such a slot
}

// executed follows each batch with commands.
func (d *drops) executed(slot wire.Slot) {
	if d.withoutOldBuild.Load() {
		d.strictFrom.Store(uint64(slot))
	}
	d.withoutOldBuild.Store(slot == d.marked)
	d.leftover.Store(slot <= d.leftInFlight)
}

// LeftInFlight says that the slots after the loaded snapshot, up to last, were not chosen when the node stopped cleanly.
// They need no confirmation: a node that has acknowledged one has it in its own last snapshot, which is compared before
// the rise. Call it before the first Step.
func (t *Typed) LeftInFlight(last wire.Slot) { t.drops.leftInFlight = last }

type drop struct {
	upkeep.Drop
	slot wire.Slot // at which it was noticed
}

// pendingMark says that no old build is left to confirm a batch; see Upgrade.RunsWithoutOldBuild. It is logged as a further
// schema of the version in force, which every build ignores.
const pendingMark = "pending 1\n"

// noteDrop publishes the result of upkeep.Typed.Dropped.
func (t *Typed) noteDrop(search bool) {
	if t.sm == nil {
		return
	}
	first := &t.drops.first
	if d := t.sm.Dropped(search); d.Field == "" {
		first.Store(nil)
	} else if first.Load() == nil {
		first.Store(&drop{d, t.a.applied})
	}
}

// Dropped describes the first value that the replica has dropped, if any.
func (t *Typed) Dropped() upkeep.Drop {
	if d := t.drops.first.Load(); d != nil {
		return d.Drop
	}
	return upkeep.Drop{}
}

// Matched notes that a peer had the same state at a slot. Calls must not overlap.
func (t *Typed) Matched(slot wire.Slot) {
	// Without an old build, replicas send their hashes although nothing has confirmed them.
	if d := &t.drops; !d.withoutOldBuild.Load() && uint64(slot) >= d.strictFrom.Load() {
		d.matched.Store(max(d.matched.Load(), uint64(slot)))
	}
}

// Unconfirmed reports whether the state must match a peer's before it can be trusted.
func (t *Typed) Unconfirmed() bool {
	d := &t.drops
	first := d.first.Load()
	if first == nil || !first.Migrates || d.leftover.Load() {
		return false
	}
	return !d.confirmed() && !t.rising()
}

func (d *drops) confirmed() bool {
	first := d.first.Load()
	return first != nil && d.matched.Load() >= uint64(first.slot)
}

// rising reports whether the next version is certain to come, so that no old build could start.
func (t *Typed) rising() bool { return t.a.c.Stored().Version > t.a.Version() }

// executed follows each batch with commands. It returns an error if the batch must not be answered, because it may have
// lost data and nothing can show otherwise.
func (t *Typed) executed(slot wire.Slot) error {
	if t.sm == nil {
		return nil
	}
	t.drops.executed(slot)
	if !t.drops.withoutOldBuild.Load() {
		return nil
	}
	if d := t.sm.Dropped(false); d.Migrates && d.Field != "" && !t.drops.confirmed() && !t.rising() {
		return fmt.Errorf("this build puts data in the new field %s before its version is in force, so that data would be "+
			"dropped, and no node runs the previous build. The data is intact: start the previous build, or one that leaves "+
			"new fields zero until env.Version has risen", d.Field)
	}
	return nil
}

// SnapshotsHeld returns the Objection, or an error if the state is Unconfirmed.
func (t *Typed) SnapshotsHeld() error {
	if err := t.Objection(); err != nil || !t.Unconfirmed() {
		return err
	}
	return fmt.Errorf("engine: this build puts data from logged commands in the new field %s before its version is in force, "+
		"so the migration would not find it, and no node with the previous build has confirmed that nothing is lost. The "+
		"data is intact: start the previous build, let it take a snapshot (Group.Snapshot) while no writes arrive, and deploy "+
		"again. Or leave new fields zero until env.Version has risen", t.Dropped().Field)
}
