package apply

import (
	"errors"
	"time"

	"go.uber.org/atomic"

	"github.com/paxbench/paxbench/engine/internal/upkeep"
)

// Upgrade is what an applier needs to know about the members' builds. The methods are documented at admission.Controller.
type Upgrade interface {
	MayRecordSchema() bool
	HoldsCommands() bool
	RunsWithoutOldBuild(already bool) bool
}

// typedMachine is an applier's state for an upkeep.Typed. docs/internals/schemas.md explains the design.
type typedMachine struct {
	upkeep.Typed
	schema []byte // this build's
	hashes stateHashes
	build  buildCheck
	drops  drops

	recorded atomic.Bool // the last result of HasSchema
	closing  atomic.Bool // see BeginClose
	trying   atomic.Bool // a trial is queued or running
	trial    atomic.Pointer[trial]
}

// trial is the outcome of a leader's migration of a copy of the state.
type trial struct {
	commands uint64 // identifies the state; a slot would not, because each election adds one
	version  int
	failed   bool
	retryAt  int64 // a Host.Now time
}

// A failed trial is repeated after trialPause, or after trialPauseFactor times its duration if that is longer.
const (
	trialPause       = 5 * time.Second
	trialPauseFactor = 100
)

var errNotTyped = errors.New("the data has the schema of a typed state machine, but this build has another kind: " +
	"set Config.NewStateMachine to App.NewStateMachine, without a wrapper")

func newTyped(sm any) *typedMachine {
	if t, ok := sm.(upkeep.Typed); ok {
		return &typedMachine{Typed: t, schema: t.Schema()}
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
	case string(schema) == pendingMark:
		a.typed.drops.marked = a.run.slot
		return nil
	case version < max(from, a.c.VersionMin), version == from && a.hasSchema():
		return nil
	}
	a.enter(callMigrate)
	a.setTime()
	err := a.typed.RecordSchema(from, version, schema)
	a.enter(callNone)
	a.stateReplaced()
	// Take a snapshot, so that no later build replays a migration, or commands without a schema.
	if err == nil && !initial(version, a.sessions.Commands) {
		a.snapshots.VersionRose(a.run.slot)
	}
	return err
}

// stateReplaced must follow each change of the state other than by a command.
func (a *Applier) stateReplaced() {
	if t := a.typed; t != nil {
		t.recorded.Store(t.HasSchema())
		t.hashes.pending = nil
		t.publish()
	}
}

func (a *Applier) tryMigration(to int) error {
	a.enter(callMigrate)
	defer a.enter(callNone)
	a.setTime()
	return a.typed.TryMigration(a.Version(), to)
}

// MustWait reports whether a batch with the stamp s must not be proposed yet, because a new build would execute it under
// the old version. That happens if the version is about to rise, or in a replay after the node has closed.
func (a *Applier) MustWait(s Stamp) bool { return s.early || a.Closing() }

// NeedsTrial reports whether a batch with the stamp s must wait for Tried.
func (a *Applier) NeedsTrial(s Stamp) bool { return a.typed != nil && s.Version > a.Version() }

// Tried reports whether a copy of the state has been migrated to the version. With exact, no command may have run since.
// If not, it starts a trial, after which the host's Progressed is called. A failed trial makes NextStamp
// keep the old version.
func (a *Applier) Tried(version int, exact bool) bool {
	t := a.typed
	if last := t.trial.Load(); last != nil && !last.failed {
		outdated := exact && last.commands != a.shared.commands.Load()
		if last.version == version && !outdated {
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
	a.turn.Store(0) // a slow trial is no reason to step down, because the next leader would have to repeat it
	began := a.host.Now()
	result := &trial{commands: a.sessions.Commands, version: version}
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
