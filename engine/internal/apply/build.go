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
func (t *typedMachine) publish() {
	t.build.edited.Store(t.Edited())
	if err := t.Objection(); err != t.build.objection.Load() {
		t.build.objection.Store(err)
	}
}

// Edited reports whether the state machine is typed, and its build seems to be another than the log was written for.
func (a *Applier) Edited() bool { return a.typed != nil && a.typed.build.edited.Load() }

// AcceptBuild lets an edited build take snapshots.
func (a *Applier) AcceptBuild() {
	if a.typed != nil {
		a.typed.build.accepted.Store(true)
	}
}

// RefuseBuild stops the node.
func (a *Applier) RefuseBuild(why error) { a.put(item{kind: itemCall, call: func() { a.stopOn(why) }}) }

// DistrustBuild makes why the Objection of an edited build, until the node restarts.
func (a *Applier) DistrustBuild(why error) { a.typed.build.distrust.Store(why) }

// Objection returns why the state must be neither saved nor upgraded, or nil. Another build can then still compute the
// right state from the log.
func (a *Applier) Objection() error {
	if !a.Edited() {
		return nil
	}
	return cmp.Or(a.typed.build.objection.Load(), a.typed.build.distrust.Load())
}

// defersSnapshot reports whether the node may yet refuse the build that has computed the state.
func (a *Applier) defersSnapshot() bool {
	if !a.Edited() {
		return false
	}
	a.noteDrop(true)
	b := &a.typed.build
	if b.accepted.Load() && !a.Unconfirmed() {
		b.deferredUntil = 0
		return false
	}
	b.deferredUntil = cmp.Or(b.deferredUntil, a.host.Now()+int64(snapshotDeferralMax))
	return a.host.Now() < b.deferredUntil
}

// CheckLog stops the node if this build does not fit the log so far. Otherwise it calls passed. The state machine must
// have a Schema.
func (a *Applier) CheckLog(passed func()) {
	a.put(item{kind: itemCall, call: func() {
		a.stopOn(a.typed.CheckLog(false))
		if !a.dead {
			passed()
		}
	}})
}

// CheckBuild reports whether this build fits the log and can migrate the state. The first call, for which the node must
// have caught up, starts the check. A failure stops the node.
func (a *Applier) CheckBuild() bool {
	t := a.typed
	if t == nil {
		return true
	}
	if !t.build.checking.Swap(true) {
		a.put(item{kind: itemCall, call: func() {
			a.stopOn(a.checkData())
			t.build.checked.Store(!a.dead)
		}})
	}
	return t.build.checked.Load()
}

func (a *Applier) checkData() error {
	if err := a.typed.CheckLog(true); err != nil {
		return err
	}
	a.noteDrop(true)
	// Once the previous build is locked out, this one must run. The leader's trial then keeps the old version in force.
	lockedOut := a.c.Stored().Version >= a.c.Version && a.sessions.Commands > 0
	if a.Version() >= a.c.Version || lockedOut {
		return nil
	}
	if err := a.tryMigration(a.c.Version); err != nil {
		return fmt.Errorf("engine: this build cannot migrate a copy of the state from version %d to %d. The data is intact: "+
			"correct the migration, or run the previous build and correct the data: %w", a.Version(), a.c.Version, err)
	}
	return nil
}

// Comparable reports whether the replica has a hash, which it has from its first batch on.
func (a *Applier) Comparable() bool { return a.typed != nil && a.shared.hashing.Load() }
