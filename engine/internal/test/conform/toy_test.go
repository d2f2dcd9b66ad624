package conform_test

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/engine/internal/test/conform"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestCorrectToyPasses checks that no case demands more than Paxos guarantees.
func TestCorrectToyPasses(t *testing.T) {
	for _, c := range conform.Cases() {
		t.Run(c.Name, func(t *testing.T) {
			if err := conform.Run(c, func(n int) conform.Cluster { return NewToy(n, None) }); err != nil {
				t.Error(err)
			}
		})
	}
}

// caught maps each mistake to the case written to catch it.
var caught = map[Mistake]string{
	PromisesKept:        "promises-kept-across-rounds",
	AnyRoundsPromise:    "late-promise",
	AnswersCountedTwice: "promise-repeated",
	HalfIsEnough:        "half-is-no-majority",
	AnyAnswerPromises:   "refusal-is-no-promise",
	OwnValueAlways:      "finds-the-vote",
	LowestVote:          "highest-vote-wins",
	CommonestVote:       "lone-high-vote",
	FirstVote:           "highest-vote-wins",
	VoteNotReported:     "finds-the-vote",
	VotesBelowPromise:   "accept-held-against-promise",
	PromiseGoesDown:     "prepare-held-against-promise",
	AcceptKeepsPromise:  "vote-raises-promise",
	EqualRefused:        "one-proposer",
	TieWithoutNode:      "tie-broken-by-node",
	PromiseForgotten:    "promise-survives-crash",
	VoteForgotten:       "vote-survives-crash",
	BallotReused:        "round-not-used-again",
	ToldBeforeSync:      "vote-waits-for-disk",
	PrepareBeforeSync:   "round-durable-before-use",
	RoundReadLate:       "vote-told-at-its-round",
	VotesOfAllRounds:    "one-round-chooses",
	OneVoteChooses:      "one-vote-chooses-nothing",
	ValueChangedInRound: "one-value-a-round",
}

// TestMistakesAreFound checks that each mistake fails the case written for it, so that a case's name identifies the
// bug.
func TestMistakesAreFound(t *testing.T) {
	testutil.Long(t)
	for _, m := range Mistakes() {
		t.Run(m.String(), func(t *testing.T) {
			var failed []string
			found := false
			for _, c := range conform.Cases() {
				err := conform.Run(c, func(n int) conform.Cluster { return NewToy(n, m) })
				if e, ok := errors.AsType[*conform.Error](err); ok {
					failed = append(failed, e.Case)
					if e.Case == caught[m] {
						found = true
						t.Log(err)
					}
				}
			}
			if !found {
				t.Errorf("case %q did not catch the bug; failing cases: %q", caught[m], failed)
			}
		})
	}
}

// TestCorrectFastToyPasses checks that no case demands more than Fast Paxos guarantees.
func TestCorrectFastToyPasses(t *testing.T) {
	for _, c := range conform.FastCases() {
		t.Run(c.Name, func(t *testing.T) {
			if err := conform.Run(c, func(n int) conform.Cluster { return NewFastToy(n, FastNone) }); err != nil {
				t.Error(err)
			}
		})
	}
}

// caughtFast maps each Fast Paxos mistake to the case written to catch it.
var caughtFast = map[FastMistake]string{
	FastMajority:      "fast-rule",
	FastFirst:         "first-is-not-most",
	FastOwnValue:      "fast-rule",
	FastQuorumSmall:   "majority-is-too-small",
	FastVotesTwice:    "one-vote-a-round",
	FastNoPhase1:      "phase-1-before-any",
	FastToldEarly:     "vote-waits-for-disk",
	FastNeverSettled:  "collision",
	FastThroughLeader: "two-delays",
}

// TestFastMistakesAreFound checks that each Fast Paxos mistake fails the case written for it.
func TestFastMistakesAreFound(t *testing.T) {
	testutil.Long(t)
	for _, m := range FastMistakes() {
		t.Run(m.String(), func(t *testing.T) {
			failed := fails(conform.FastCases(), func(n int) conform.Cluster { return NewFastToy(n, m) })
			if err, ok := failed[caughtFast[m]]; ok {
				t.Log(err)
			} else {
				t.Errorf("case %q did not catch the bug; failing cases: %v", caughtFast[m], failed)
			}
		})
	}
}

// fails runs the cases and returns the failures by case name.
func fails(cases []*conform.Case, open func(n int) conform.Cluster) map[string]error {
	failed := map[string]error{}
	for _, c := range cases {
		if err := conform.Run(c, open); err != nil {
			failed[c.Name] = err
		}
	}
	return failed
}
