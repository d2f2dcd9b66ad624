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

// Typed is an applier's state for an upkeep.Typed: its schema, the check of its build, and its migrations.
// docs/internals/schemas.md explains the design.
type Typed struct {
	a      *Applier
	sm     upkeep.Typed // nil for any other state machine
	schema []byte       // this build's
	hashes *stateHashes // nil if sm is
	build  buildCheck
	drops  drops

	recorded atomic.Bool // the last result of upkeep.Typed.HasSchema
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

// Schema returns this build's schema, or nil if the state machine has none.
func (t *Typed) Schema() []byte { return t.schema }

// HasSchema reports whether the state holds the schema of the version in force.
func (t *Typed) HasSchema() bool { return t.recorded.Load() }

// LacksSchema reports whether this build's schema has yet to be recorded.
func (t *Typed) LacksSchema() bool {
	return t.sm != nil && (!t.HasSchema() || t.a.Version() < t.a.c.Version)
}

// recordSchema puts the schema of a version in force, unless the version has one.
func (t *Typed) recordSchema(version int, schema []byte) error {
	from := t.a.Version()
	switch {
	case len(schema) == 0:
		return nil
	case t.sm == nil:
		return errNotTyped
	case string(schema) == pendingMark:
		t.drops.marked = t.a.run.slot
		return nil
	case version < max(from, t.a.c.VersionMin), version == from && t.HasSchema():
		return nil
	}
	t.a.enter(callMigrate)
	t.a.setTime()
	err := t.sm.RecordSchema(from, version, schema)
	t.a.enter(callNone)
	t.stateReplaced()
	// Take a snapshot, so that no later build replays a migration, or commands without a schema.
	if err == nil && !initial(version, t.a.sessions.Commands) {
		t.a.snapshots.VersionRose(t.a.run.slot)
	}
	return err
}

// stateReplaced must follow each change of the state other than by a command.
func (t *Typed) stateReplaced() {
	if t.sm != nil {
		t.recorded.Store(t.sm.HasSchema())
		t.hashes.pending = nil
		t.publish()
	}
}

func (t *Typed) tryMigration(to int) error {
	t.a.enter(callMigrate)
	defer t.a.enter(callNone)
	t.a.setTime()
	return t.sm.TryMigration(t.a.Version(), to)
}

// MustWait reports whether a batch with the stamp s must not be proposed yet, because a new build would execute it under
// the old version. That happens if the version is about to rise, or in a replay after the node has closed.
func (t *Typed) MustWait(s Stamp) bool { return s.early || t.Closing() }

// NeedsTrial reports whether a batch with the stamp s must wait for Tried.
func (t *Typed) NeedsTrial(s Stamp) bool { return t.sm != nil && s.Version > t.a.Version() }

// Tried reports whether a copy of the state has been migrated to the version. With exact, no command may have run since.
// If not, it starts a trial, after which the host's Progressed is called. A failed trial makes NextStamp
// keep the old version.
func (t *Typed) Tried(version int, exact bool) bool {
	if last := t.trial.Load(); last != nil && !last.failed {
		outdated := exact && last.commands != t.a.shared.commands.Load()
		if last.version == version && !outdated {
			return true
		}
	}
	if !t.trying.Swap(true) {
		t.a.put(item{kind: itemCall, call: func() { t.runTrial(version) }})
	}
	return false
}

func (t *Typed) runTrial(version int) {
	defer t.a.host.Progressed()
	defer t.trying.Store(false)
	if version <= t.a.Version() || t.trialFailed() {
		return
	}
	t.a.turn.Store(0) // a slow trial is no reason to step down, because the next leader would have to repeat it
	began := t.a.host.Now()
	result := &trial{commands: t.a.sessions.Commands, version: version}
	if err := t.tryMigration(version); err != nil {
		now := t.a.host.Now()
		result.failed = true
		result.retryAt = now + max(int64(trialPause), trialPauseFactor*(now-began))
		t.a.log.Error("the migration fails on a copy of the state, so the old version stays in force: correct the data with "+
			"a command, or deploy a corrected migration with a higher Config.StateMachineVersion",
			"version", t.a.Version(), "next_version", version, "err", err)
	}
	t.trial.Store(result)
}

// trialFailed reports whether it is too early to repeat a failed trial.
func (t *Typed) trialFailed() bool {
	last := t.trial.Load()
	return last != nil && last.failed && t.a.host.Now() < last.retryAt
}
