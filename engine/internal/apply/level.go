package apply

import (
	"fmt"
	"time"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/upkeep"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// Version returns the state machine version that is in force. It is part of the replicated state, and never falls.
func (a *Applier) Version() int { return int(a.shared.version.Load()) }

// Stamp is what a leader must put in front of its next batch. It is zero if the state machine needs nothing.
type Stamp struct {
	feature.Levels
	Schema []byte // the schema of that version, or nil

	early  bool // the version is about to rise
	marked bool // the batch gets the pendingMark
}

// Append appends the directive of a stamp that is not zero.
func (s Stamp) Append(dst []byte) []byte {
	if s.marked {
		return wire.AppendSchema(dst, s.Level, s.Version, []byte(pendingMark))
	}
	if s.Schema != nil {
		return wire.AppendSchema(dst, s.Level, s.Version, s.Schema)
	}
	return wire.Directive{Kind: wire.DirectiveLevels, Value: uint64(s.Version), Arg: uint8(s.Level)}.Append(dst)
}

// NextStamp returns the stamp of the next batch.
func (a *Applier) NextStamp() Stamp {
	s := Stamp{Levels: a.missingLevels()}
	if !a.Typed.LacksSchema() {
		return s
	}
	if version := a.Version(); s.Version <= version && version < a.c.Version {
		s.early = a.c.Upgrade.HoldsCommands()
		if a.Typed.HasSchema() && a.c.Upgrade.RunsWithoutOldBuild(a.Typed.drops.withoutOldBuild.Load()) && !a.Typed.Unconfirmed() {
			s.Levels = feature.Levels{Level: feature.Schemas, Version: version}
			s.marked = true
		}
	}
	if s.Level == 0 {
		return s
	}
	switch {
	case s.Version > a.Version() && a.Typed.trialFailed():
		s.Version = a.Version()
	case s.Version == a.c.Version && s.Level >= feature.Schemas && a.c.Upgrade.MayRecordSchema():
		s.Schema = a.Typed.schema
	case a.Typed.HasSchema(), s.Level >= feature.Schemas && a.Version() >= a.c.VersionMin:
		// This build cannot describe a version below its own.
		s.Version = a.Version()
	}
	return s
}

// missingLevels returns the levels that the log may hold, or zero if the state machine has all that it needs.
func (a *Applier) missingLevels() feature.Levels {
	have := feature.Levels{Level: feature.Highest, Version: a.Version()}
	if a.kept != nil {
		have.Level = int(a.shared.level.Load())
	}
	if !a.shared.hashing.Load() { // a block of that level starts the hash of the results
		have.Level = min(have.Level, feature.ResultHash-1)
	}
	if a.Typed.sm != nil && !a.Typed.HasSchema() {
		have.Level = min(have.Level, feature.Schemas-1)
	}
	if have == (feature.Levels{Level: feature.Highest, Version: a.c.Version}) {
		return feature.Levels{}
	}
	return a.c.LevelsAbove(have)
}

// AwaitsVersion reports whether a batch with a stamp of the given levels could have a version that this build has retired. The
// leader of a new cluster must not propose it, because no node could ever execute it.
func (a *Applier) AwaitsVersion(missing feature.Levels) bool {
	return a.Version() < a.c.VersionMin && (missing.Level == 0 || missing.Version < a.c.VersionMin)
}

// applyLevels executes a directive that has a level.
func (a *Applier) applyLevels(blk wire.Block) {
	if a.run.level = blk.Level(); a.run.level >= feature.ResultHash && a.sessions.Results == 0 || blk.ResetsResults() {
		a.sessions.Results = 1 // all replicas start here, because older builds' snapshots lack the hash
	}
	if blk.ResetsResults() {
		a.Hashes.dropSamples()
	}
	schema := blk.Bytes()[wire.BlockHeaderSize:]
	if err := a.reach(feature.Levels{Level: int(blk.Level()), Version: blk.Version()}, schema); err != nil {
		a.stopOn(fmt.Errorf("engine: slot %d: %w", a.run.slot, err))
	}
}

// reach migrates the state to the version of l, or returns an error if this build does not support l. The handshake usually
// keeps too old a build away, but a transport may have none. schema is empty unless the directive has one.
func (a *Applier) reach(l feature.Levels, schema []byte) error {
	from := a.Version()
	if err := CheckSupported(l, a.c.Version); err != nil {
		return err
	}
	if l.Version <= from {
		return a.Typed.recordSchema(l.Version, schema)
	}
	if err := CheckRetired(l.Version, a.sessions.Commands, a.c.VersionMin); err != nil {
		return err
	}
	if err := a.migrate(l.Version, schema); err != nil {
		return fmt.Errorf("the state machine failed to migrate from version %d to %d: %w", from, l.Version, err)
	}
	if a.store != nil {
		a.store.migrated = true
		a.snapshots.Uncommitted()
	}
	if !initial(from, a.sessions.Commands) {
		a.snapshots.VersionRose(a.run.slot)
	}
	a.shared.version.Store(int32(l.Version))
	return nil
}

func (a *Applier) migrate(to int, schema []byte) error {
	if len(schema) > 0 {
		return a.Typed.recordSchema(to, schema)
	}
	m, ok := a.sm.(api.Migrator)
	if !ok {
		return nil
	}
	a.enter(callMigrate)
	defer a.enter(callNone)
	defer a.Typed.stateReplaced()
	a.setTime()
	return m.MigrateVersion(a.Version(), to)
}

// setTime passes the replicated time to a Clocked state machine, and reports whether it did.
func (a *Applier) setTime() bool {
	if a.clocked == nil || a.sessions.Time == 0 {
		return false
	}
	a.clocked.SetTime(time.Unix(0, a.sessions.Time).UTC())
	return true
}

// initial reports whether a state is the one that every group begins with.
func initial(version int, commands uint64) bool { return version == 0 && commands == 0 }

// CheckSupported returns an error if l is too new for a build with the given highest version.
func CheckSupported(l feature.Levels, highest int) error {
	return feature.Levels{Level: feature.Highest, Version: highest}.Check(l)
}

// CheckRetired returns an error if a state of the given version, after so many commands, is too old for a build with the
// given lowest version.
func CheckRetired(version int, commands uint64, lowest int) error {
	if version >= lowest || initial(version, commands) {
		return nil
	}
	return fmt.Errorf("%w: it has state machine version %d, and Config.StateMachineVersionMin is %d. Nothing is wrong with "+
		"the data: first run a build that supports both versions, until version %[3]d is in force and the node has saved "+
		"it in a snapshot", api.ErrVersionRetired, version, lowest)
}

// hashResults adds the results of the last call of Apply to the running hash, if that has started. The hash stays odd.
func (a *Applier) hashResults() {
	if h := &a.sessions.Results; *h != 0 {
		*h = (*h ^ uint64(a.resultChecksum())<<1) * 0x9E3779B97F4A7C15
	}
}

func (a *Applier) resultChecksum() uint32 {
	if a.Typed.HasSchema() {
		return a.Typed.sm.ResultChecksum()
	}
	return a.replies.Checksum()
}

// Hasher reports whether the state machine has its own hash.
func (a *Applier) Hasher() bool {
	if w, wraps := a.sm.(upkeep.Wrapper); wraps {
		return w.WrapsHasher()
	}
	_, ok := a.sm.(api.Hasher)
	return ok
}
