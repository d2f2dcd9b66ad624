package datadir

import (
	"testing"

	"github.com/paxbench/paxbench/engine/internal/numbering"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/wire"
)

// TestMarginsLeaveBallotsForElections checks that repeated restores cannot raise the ballots until none is left for
// elections. A restore without a margin must stay possible.
func TestMarginsLeaveBallotsForElections(t *testing.T) {
	for _, c := range []struct {
		counter uint32
		most    int
	}{{1, 262144}, {numbering.CounterMax - 5, 5}, {numbering.CounterMax + 5, 0}} {
		old, _ := sources(nil)
		old.snaps[1] = &snapshot.File{Meta: snapshot.Meta{Slot: 9, Ballot: wire.NewBallot(c.counter, 1)}}
		p := &refounding{dirs: []*source{old}}
		for margin, allowed := range map[int]bool{-1: false, c.most: true, c.most + 1: false} {
			p.c.EpochMargin = margin
			if err := p.checkMargin(1); (err == nil) != allowed {
				t.Errorf("counter %d, margin %d: %v", c.counter, margin, err)
			}
		}
	}
}
