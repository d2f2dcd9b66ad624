package recovery

import (
	"fmt"

	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/wire"
)

// This file picks the ballots at which a refounded or restored cluster begins.

// marginCounterMax is the highest ballot counter that a margin may lead to. Every margin uses up a part of the counter for
// good, and an empty node accepts only counters up to math.MaxInt32. The rest is left for elections.
const marginCounterMax = 1 << 30

// checkMargin returns an error if the epoch margin is too large for group g.
func (p *refounding) checkMargin(g wire.GroupID) error {
	left := marginCounterMax - min(p.highestCounter(g), marginCounterMax)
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

// firstPromise returns a ballot above all ballots of the old cluster, so that epochs keep rising.
func (p *refounding) firstPromise(g wire.GroupID) wire.Ballot {
	return wire.NewBallot(p.highestCounter(g)+uint32(1+p.countersPerElection()*p.c.EpochMargin), p.Node)
}

func (p *refounding) countersPerElection() int {
	if p.config().Mode == paxos.ModeFast {
		return 2 * wire.NodesMax
	}
	return 1
}
