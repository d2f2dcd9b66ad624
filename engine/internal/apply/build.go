package apply

import (
	"cmp"
	"fmt"
	"time"

	"go.uber.org/atomic"
)

// buildCheck says how far an applier trusts the build of a typed state machine. Package admission drives the check.
type buildCheck struct {
	checking atomic.Bool // CheckBuild has started
	checked  atomic.Bool // it has passed
	accepted atomic.Bool // see AcceptBuild
	edited   atomic.Bool // the last result of upkeep.Typed.Edited

	objection atomic.Error // the last result of upkeep.Typed.Objection
	distrust  atomic.Error // see DistrustBuild

	deferredUntil int64 // see defersSnapshot; 0 unless a snapshot was deferred
}

// snapshotDeferralMax bounds the wait for the peers' verdict on a build, because a node may need a snapshot in order to catch up.
const snapshotDeferralMax = 90 * time.Second

// publish follows each change of the state.
func (t *Typed) publish() {
	t.build.edited.Store(t.sm.Edited())
	if err := t.sm.Objection(); err != t.build.objection.Load() {
		t.build.objection.Store(err)
	}
}

// Edited reports whether the state machine is typed, and its build seems to be another than the log was written for.
func (t *Typed) Edited() bool { return t.build.edited.Load() }

// AcceptBuild lets an edited build take snapshots.
func (t *Typed) AcceptBuild() { t.build.accepted.Store(true) }

// RefuseBuild stops the node.
func (t *Typed) RefuseBuild(why error) {
	t.a.put(item{kind: itemCall, call: func() { t.a.stopOn(why) }})
}

// DistrustBuild makes why the Objection of an edited build, until the node restarts.
func (t *Typed) DistrustBuild(why error) { t.build.distrust.Store(why) }

// Objection returns why the state must be neither saved nor upgraded, or nil. Another build can then still compute the
// right state from the log.
func (t *Typed) Objection() error {
	if !t.Edited() {
		return nil
	}
	return cmp.Or(t.build.objection.Load(), t.build.distrust.Load())
}

// defersSnapshot reports whether the node may yet refuse the build that has computed the state.
func (t *Typed) defersSnapshot() bool {
	if !t.Edited() {
		return false
	}
	t.noteDrop(true)
	b := &t.build
	if b.accepted.Load() && !t.Unconfirmed() {
		b.deferredUntil = 0
		return false
	}
	b.deferredUntil = cmp.Or(b.deferredUntil, t.a.host.Now()+int64(snapshotDeferralMax))
	return t.a.host.Now() < b.deferredUntil
}

// CheckLog stops the node if this build does not fit the log so far. Otherwise it calls passed. The state machine must
// have a Schema.
func (t *Typed) CheckLog(passed func()) {
	t.a.put(item{kind: itemCall, call: func() {
		t.a.stopOn(t.sm.CheckLog(false))
		if !t.a.dead {
			passed()
		}
	}})
}

// CheckBuild reports whether this build fits the log and can migrate the state. The first call, for which the node must
// have caught up, starts the check. A failure stops the node.
func (t *Typed) CheckBuild() bool {
	if t.sm == nil {
		return true
	}
	if !t.build.checking.Swap(true) {
		t.a.put(item{kind: itemCall, call: func() {
			t.a.stopOn(t.checkData())
			t.build.checked.Store(!t.a.dead)
		}})
	}
	return t.build.checked.Load()
}

func (t *Typed) checkData() error {
	if err := t.sm.CheckLog(true); err != nil {
		return err
	}
	t.noteDrop(true)
	// Once the previous build is locked out, this one must run. The leader's trial then keeps the old version in force.
	lockedOut := t.a.c.Stored().Version >= t.a.c.Version && t.a.sessions.Commands > 0
	if t.a.Version() >= t.a.c.Version || lockedOut {
		return nil
	}
	if err := t.tryMigration(t.a.c.Version); err != nil {
		return fmt.Errorf("engine: this build cannot migrate a copy of the state from version %d to %d. The data is intact: "+
			"correct the migration, or run the previous build and correct the data: %w", t.a.Version(), t.a.c.Version, err)
	}
	return nil
}

// Comparable reports whether the replica has a hash, which it has from its first batch on.
func (t *Typed) Comparable() bool { return t.sm != nil && t.a.shared.hashing.Load() }

// Commands returns the number of commands executed up to the applied slot.
func (t *Typed) Commands() uint64 { return t.a.Commands() }
