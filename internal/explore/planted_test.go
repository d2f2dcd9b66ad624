//go:build planted

package explore

import (
	"flag"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
)

var storiesFlag = flag.Bool("explore.stories", false, "print each counterexample")

// TestPlanted checks that the search can find bugs. It would miss them if the state encoding omitted a relevant field,
// a reduction dropped a relevant path, or a property could never fail.
//
// The test enables one planted bug of the core at a time, and a small scope must report it under the expected property.
// If the bug can cause user-visible harm in some scope, a second search must find it using only the user-visible
// properties.
func TestPlanted(t *testing.T) {
	for _, c := range []struct {
		bug   plant.Bug
		scope string
		first string   // the property that should report the bug
		only  []string // if not nil, search again with only these properties
		in    string   // the scope for the second search
	}{
		{plant.AckBeforeSync, "one", "S3", userVisible, "takeover"},
		{plant.PromiseNotRecorded, "one", "S3", nil, ""},
		{plant.BallotNotRecorded, "one", "S3", nil, ""},
		{plant.AcceptKeepsPromise, "elections", "S5", nil, ""},
		{plant.TieWithoutNode, "contest", "S5", userVisible, "contest"},
		{plant.VotesCountedTwice, "one", "S7", userVisible, "one"},
		{plant.PromisesCarriedOver, "one", "T", userVisible, "takeover"},
		{plant.GapsSkipped, "gap", "L", nil, ""},
		{plant.AnnouncedBeyondPrefix, "one", "S7", userVisible, "one"},
		{plant.LearnsOtherBallots, "watermark", "BUG", userVisible, "watermark"},
		{plant.LowestVoteWins, "back", "S4", userVisible, "back"},
		{plant.BarrierOverVotes, "takeover", "S4", userVisible, "takeover"},
		{plant.LeadsPastLearn, "late", "S7", nil, ""},
		{plant.BallotReadLate, "turns", "S3", nil, ""},
		{plant.ReadBeforeBarrier, "reads", "S10", userVisible, "reads"},
		{plant.ReadUnconfirmed, "reads", "S10", userVisible, "reads"},
		// FastMajority is left out because, with three nodes, the correct fast rule also asks for a majority.
		{plant.FastQuorumSmall, "collide", "S7", userVisible, "collide"},
		{plant.FastVotesTwice, "collide", "S2", userVisible, "collide"},
		{plant.SlotPromiseNotRecorded, "collide", "S3", nil, ""},
		{plant.AnyBeforePromises, "rival", "S4", nil, ""},
		{plant.AckBeforeSync, "collide", "S3", userVisible, "fast"},
		{plant.VotesCountedTwice, "collide", "S7", userVisible, "collide"},
		{plant.LowestVoteWins, "rival", "S4", userVisible, "rival"},
	} {
		t.Run(c.bug.String(), func(t *testing.T) {
			find := func(scope string, only []string) {
				s, err := Find(scope)
				if err != nil {
					t.Fatal(err)
				}
				plant.Choose(c.bug)
				defer plant.Choose(plant.None)
				r := Run(Options{Scope: s, Only: only, Ends: -1, BytesMax: 256 << 20})
				if r.Violation == nil {
					t.Errorf("not found in scope %s: %v", scope, r)
					return
				}
				t.Logf("| %s | %s | %s | %d | %d | %s |", c.bug, scope, r.Violation.Property, r.States, r.Steps,
					r.Violation)
				if only == nil && r.Violation.Property != c.first {
					t.Errorf("found by %s, expected %s", r.Violation.Property, c.first)
				}
				if *storiesFlag {
					t.Log("\n" + strings.Join(r.Trace, "\n"))
				}
			}
			find(c.scope, nil)
			if c.only != nil {
				find(c.in, c.only)
			}
		})
	}
}

// userVisible lists the properties whose violation users would notice: disagreement on chosen or learned values, and
// stale reads.
var userVisible = []string{"S1", "S7", "S10"}
