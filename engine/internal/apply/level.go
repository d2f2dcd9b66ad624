package apply

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/level"
	"github.com/paxbench/paxbench/wire"
)

// Version returns the state machine version that is in force. It is part of the replicated state, and never falls.
func (a *Applier) Version() int { return int(a.shared.version.Load()) }

// MissingLevels returns the levels that the leader must put in the next batch. They are zero if the state machine needs
// none.
func (a *Applier) MissingLevels() level.Levels {
	have := level.Levels{Level: level.Highest, Version: a.Version()}
	if a.kept != nil {
		have.Level = int(a.shared.level.Load())
	}
	if !a.shared.hashing.Load() { // a block of level 2 starts the hash of the results
		have.Level = min(have.Level, 1)
	}
	if have == (level.Levels{Level: level.Highest, Version: a.c.Version}) {
		return level.Levels{}
	}
	return a.c.LevelsAbove(have)
}

// applyLevels executes a wire.DirectiveLevels or a wire.DirectiveResultsReset.
func (a *Applier) applyLevels(blk wire.Block) {
	if a.run.level = blk.Level(); a.run.level >= 2 && a.sessions.Results == 0 || blk.ResetsResults() {
		a.sessions.Results = 1 // all replicas start here, because older builds' snapshots lack the hash
	}
	if err := a.reach(level.Levels{Level: int(blk.Level()), Version: blk.Version()}); err != nil {
		a.stopOn(fmt.Errorf("engine: slot %d: %w", a.run.slot, err))
	}
}

// reach puts the version of l in force, or returns an error if this build does not support l. The handshake usually keeps
// such a build away, but a transport may have none.
func (a *Applier) reach(l level.Levels) error {
	err := level.Levels{Level: level.Highest, Version: a.c.Version}.Check(l)
	if err == nil && l.Version > a.Version() {
		a.shared.version.Store(int32(l.Version))
	}
	return err
}

// hashResults adds the results of the last call of Apply to the running hash, if that has started. The hash stays odd.
func (a *Applier) hashResults() {
	if h := &a.sessions.Results; *h != 0 {
		*h = (*h ^ uint64(a.replies.Checksum())<<1) * 0x9E3779B97F4A7C15
	}
}

// Hasher reports whether the state machine has its own hash.
func (a *Applier) Hasher() bool {
	_, ok := a.sm.(api.Hasher)
	return ok
}
