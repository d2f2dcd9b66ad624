package apply

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/wire"
)

// typed is an applier's state for an upkeep.Typed. docs/internals/schemas.md explains the design.
type typed struct {
	upkeep.Typed
	schema []byte // this build's
	hashes stateHashes

	recorded atomic.Bool // the last result of HasSchema
	checking atomic.Bool // BuildChecked has started its check
	checked  atomic.Bool // it has passed
	trying   atomic.Bool // a trial is queued or running
	trial    atomic.Pointer[trial]
}

// trial is the outcome of a leader's migration of a copy of the state.
type trial struct {
	slot    wire.Slot
	version int
	failed  bool
	retryAt int64 // a Host.Now time
}

// A failed trial is repeated after trialPause, or after trialPauseFactor times its duration if that is longer.
const (
	trialPause       = 5 * time.Second
	trialPauseFactor = 100
)

var errNotTyped = errors.New("the log has the schema of a typed state machine, but this build has another kind: " +
	"set Config.NewStateMachine to App.NewStateMachine, without a wrapper")

func newTyped(sm any) *typed {
	if t, ok := sm.(upkeep.Typed); ok {
		return &typed{Typed: t, schema: t.Schema()}
	}
	return nil
}

// Schema returns this build's schema, or nil if the state machine has none.
func (a *Applier) Schema() []byte {
	if a.typed == nil {
		return nil
	}
	return a.typed.schema
}

// hasSchema reports whether the state holds the schema of the version in force.
func (a *Applier) hasSchema() bool { return a.typed != nil && a.typed.recorded.Load() }

// LacksSchema reports whether this build's schema has yet to be recorded.
func (a *Applier) LacksSchema() bool {
	return a.typed != nil && (!a.hasSchema() || a.Version() < a.c.Version)
}

// recordSchema puts the schema of a version in force, unless the version has one.
func (a *Applier) recordSchema(version int, schema []byte) error {
	from := a.Version()
	switch {
	case len(schema) == 0:
		return nil
	case a.typed == nil:
		return errNotTyped
	case version < max(from, a.c.VersionMin), version == from && a.hasSchema():
		return nil
	}
	a.enter(callMigrate)
	a.setTime()
	err := a.typed.RecordSchema(from, version, schema)
	a.enter(callNone)
	a.stateReplaced()
	if err == nil && a.sessions.Commands > 0 { // no later build should have to judge the commands before the schema
		a.snapshots.VersionRose(a.run.slot)
	}
	return err
}

// stateReplaced must follow each change of the state other than by a command.
func (a *Applier) stateReplaced() {
	if t := a.typed; t != nil {
		t.recorded.Store(t.HasSchema())
		t.hashes.valid = false
	}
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

// BuildChecked reports whether this build fits the log and can migrate the state. The first call, for which the node must
// have caught up, starts the check. A failure stops the node.
func (a *Applier) BuildChecked() bool {
	t := a.typed
	if t == nil {
		return true
	}
	if !t.checking.Swap(true) {
		a.put(item{kind: itemCall, call: func() {
			a.stopOn(a.checkBuild())
			t.checked.Store(!a.dead)
		}})
	}
	return t.checked.Load()
}

func (a *Applier) checkBuild() error {
	if err := a.typed.CheckLog(true); err != nil {
		return err
	}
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

func (a *Applier) tryMigration(to int) error {
	a.enter(callMigrate)
	defer a.enter(callNone)
	a.setTime()
	return a.typed.TryMigration(a.Version(), to)
}

// NeedsTrial reports whether a batch with the stamp s must wait for Tried.
func (a *Applier) NeedsTrial(s Stamp) bool { return a.typed != nil && s.Version > a.Version() }

// Tried reports whether a copy of the state has been migrated to the version, at the given slot or later. If not, it
// starts a trial, after which the host's Progressed is called. A failed trial makes NextStamp keep the old version.
func (a *Applier) Tried(version int, slot wire.Slot) bool {
	t := a.typed
	if last := t.trial.Load(); last != nil && !last.failed {
		if last.version == version && last.slot >= slot {
			return true
		}
	}
	if !t.trying.Swap(true) {
		a.put(item{kind: itemCall, call: func() { a.runTrial(version) }})
	}
	return false
}

func (a *Applier) runTrial(version int) {
	defer a.host.Progressed()
	defer a.typed.trying.Store(false)
	if version <= a.Version() || a.trialFailed() {
		return
	}
	began := a.host.Now()
	result := &trial{slot: a.applied, version: version}
	if err := a.tryMigration(version); err != nil {
		now := a.host.Now()
		result.failed = true
		result.retryAt = now + max(int64(trialPause), trialPauseFactor*(now-began))
		a.log.Error("the migration fails on a copy of the state, so the old version stays in force: correct the data with "+
			"a command, or deploy a corrected migration with a higher Config.StateMachineVersion",
			"version", a.Version(), "next_version", version, "err", err)
	}
	a.typed.trial.Store(result)
}

// trialFailed reports whether it is too early to repeat a failed trial.
func (a *Applier) trialFailed() bool {
	last := a.typed.trial.Load()
	return last != nil && last.failed && a.host.Now() < last.retryAt
}
