package datadir

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file picks the slots and the ballots at which a refounded or restored cluster begins; see package numbering.

// checkClock returns an error if the clock is too wrong to derive numbers from.
func (sys *System) checkClock() error {
	if sys.Now == nil {
		return nil
	}
	if err := numbering.CheckClock(sys.Now()); err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	return nil
}

// jumpTarget returns the slot after which the new cluster continues in group g, or 0 if its slots do not jump.
func (p *refounding) jumpTarget(g *api.RefoundedGroup) wire.Slot {
	if p.sys.Jump == nil {
		return 0
	}
	return p.sys.Jump(max(g.Last, g.Chosen))
}

// checkMargin returns an error if the epoch margin is too large for group g.
func (p *refounding) checkMargin(g wire.GroupID) error {
	left := numbering.CounterMax - min(p.highestCounter(g), numbering.CounterMax)
	most := int(min(left, wire.BallotJumpMax/4)) / p.countersPerElection()
	if m := p.c.EpochMargin; m < 0 || m > most {
		return fmt.Errorf("engine: EpochMargin (--epoch-margin) is %d: need 0 to %d elections", m, most)
	}
	return nil
}

// highestCounter returns the highest ballot counter of group g in the old data.
func (p *refounding) highestCounter(g wire.GroupID) (counter uint32) {
	for _, st := range p.states(g) {
		counter = max(counter, st.Promised().Counter())
	}
	if f := p.snapshot(g); f != nil {
		counter = max(counter, f.Meta.Ballot.Counter())
	}
	return counter
}

// firstPromise returns a ballot above all ballots of the old cluster, so that epochs keep rising. The slots jump to target.
func (p *refounding) firstPromise(g wire.GroupID, target wire.Slot) wire.Ballot {
	counter := p.highestCounter(g) + uint32(1+p.countersPerElection()*p.c.EpochMargin)
	return wire.NewBallot(max(counter, numbering.Counter(target)), p.Node)
}

func (p *refounding) countersPerElection() int {
	if p.config().Mode == paxos.ModeFast {
		return 2 * wire.NodesMax
	}
	return 1
}
