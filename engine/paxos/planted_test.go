//go:build planted

package paxos

import (
	"fmt"
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
	"github.com/paxbench/paxbench/wire"
)

// TestPlanted checks that the random schedules and scripted scenarios are able to find bugs. It plants each known bug
// in turn and requires that a schedule or scenario detects it.
func TestPlanted(t *testing.T) {
	const most = 30000
	for _, p := range []struct {
		bug plant.Bug
		in  variant
	}{
		{plant.SuspectVotes, multiVariant},
		{plant.HealCountsSelf, multiVariant},
		{plant.SlotPromiseNotRecorded, basicVariant},
		{plant.SlotBallotsAnnounce, basicVariant},
		{plant.ChosenTakenForAnyVote, basicVariant},
		{plant.TrimmedSlotAcked, basicVariant},
		{plant.PromiseWithoutVote, basicVariant},
		{plant.LeaseFromReceipt, multiVariant},
		{plant.LeaseWithoutDrift, multiVariant},
		{plant.LeaseBeforeBarrier, multiVariant},
		{plant.GrantForgotten, multiVariant},
		{plant.QuorumsApart, multiVariant},
		{plant.AuxiliaryCounted, multiVariant},
		{plant.AuxiliaryVotesIgnored, multiVariant},
		{plant.HeldByOneMain, multiVariant},
		{plant.QuorumsApart, basicVariant},
		{plant.LowestVoteWins, basicVariant},
		{plant.VotesCountedTwice, basicVariant},
		{plant.FastMajority, fastVariant},
		{plant.FastQuorumSmall, fastVariant},
		{plant.FastVotesTwice, fastVariant},
		{plant.AnyBeforePromises, fastVariant},
		{plant.FastReadByAcks, fastVariant},
		{plant.SuspectVotes, fastVariant},
		{plant.HealCountsSelf, fastVariant},
		{plant.QuorumsApart, fastVariant},
		{plant.LowestVoteWins, fastVariant},
		{plant.ConfigAtProposal, changesVariant},
		{plant.TodaysQuorum, changesVariant},
		{plant.MembersNotInSnapshot, changesVariant},
		{plant.ReadReplicaVotes, changesVariant},
		{plant.LeadsPastLearn, multiVariant},
		{plant.LeadsPastLearn, fastVariant},
		{plant.LeadsPastSnapshot, multiVariant},
		{plant.LeadsPastSnapshot, fastVariant},
		{plant.VoteLowersBallot, multiVariant},
		{plant.SkipNotRecorded, multiVariant},
	} {
		t.Run(fmt.Sprint(p.in.name, "/", p.bug), func(t *testing.T) {
			plant.Choose(p.bug)
			defer plant.Choose(plant.None)
			for seed := uint64(1); seed <= most; seed++ {
				if found := fails(func() { randomSchedule(failing{t}, p.in, seed, map[string]int{}) }); found != "" {
					t.Logf("seed %d: %s", seed, found)
					return
				}
			}
			t.Errorf("not found in %d schedules", most)
		})
	}
	for _, bug := range []plant.Bug{plant.PromiseOfEarlierLife, plant.IncarnationIgnored, plant.AcksOfEarlierLead,
		plant.RoundsOfEarlierLead, plant.VotesSurviveInstall,
		plant.MostCommonWins, plant.LowestVoteWins, plant.ReadBeforeBarrier, plant.ReadUnconfirmed} {
		t.Run(fmt.Sprint("rounds/", bug), func(t *testing.T) {
			plant.Choose(bug)
			defer plant.Choose(plant.None)
			for seed := uint64(1); seed <= most; seed++ {
				if found := fails(func() { randomRounds(failing{t}, seed, map[string]int{}) }); found != "" {
					t.Logf("seed %d: %s", seed, found)
					return
				}
			}
			t.Errorf("not found in %d schedules", most)
		})
	}
	for _, p := range []struct {
		bug  plant.Bug
		test func(testing.TB)
	}{
		{plant.LeaseIgnoresProposed, whoseAnswersCount},
		{plant.LeaseIgnoresUpcoming, whoseAnswersCount},
		{plant.LeaseFromAnyNode, whoseAnswersCount},
		{plant.ReadConfirmedByAnyNode, whoseAnswersCount},
		{plant.ReadConfirmedByOldMembers, whoseAnswersCount},
		{plant.CandidateEvicts, candidateKeepsItsVotes},
		{plant.PreVoteResigned, noResignForPreVote},
	} {
		t.Run(p.bug.String(), func(t *testing.T) {
			plant.Choose(p.bug)
			defer plant.Choose(plant.None)
			found := fails(func() { p.test(failing{t}) })
			if t.Log(found); found == "" {
				t.Error("not found")
			}
		})
	}
	t.Run(plant.IncarnationIgnored.String(),
		func(t *testing.T) { runScenario(t, plant.IncarnationIgnored, stalePromise) })
	t.Run(plant.BackAtOnce.String(), func(t *testing.T) { runScenario(t, plant.BackAtOnce, olderCopy) })
	t.Run(plant.VoteNoPromise.String(), func(t *testing.T) { runScenario(t, plant.VoteNoPromise, olderVote) })
	t.Run(plant.PatienceForgotten.String(),
		func(t *testing.T) { runScenario(t, plant.PatienceForgotten, repeatedDelays) })
	t.Run(plant.ChangeUncovered.String(), func(t *testing.T) { runScenario(t, plant.ChangeUncovered, absentMembers) })
	t.Run(plant.ChangeFromAnyBase.String(), func(t *testing.T) { runScenario(t, plant.ChangeFromAnyBase, twoChanges) })
}

// runScenario runs a scripted scenario with and without the bug, and checks that it fails only with the bug. It is used
// for bugs that random schedules hit too rarely.
func runScenario(t *testing.T, bug plant.Bug, scenario func(c *simCluster)) {
	for _, b := range []plant.Bug{bug, plant.None} {
		plant.Choose(b)
		found := ""
		func() {
			defer func() {
				if x := recover(); x != nil {
					found = fmt.Sprint(x)
				}
			}()
			scenario(newTestCluster(failing{t}, 5, Config{Seed: 1}))
		}()
		plant.Choose(plant.None)
		if (found != "") != (b != plant.None) {
			t.Errorf("with %v: %q", b, found)
		}
		t.Logf("with %v: %.60q", b, found)
	}
}

// stalePromise is a scenario in which a promise from an earlier incarnation arrives late. If incarnations are ignored,
// two values are chosen in one slot. It needs five nodes: a candidate's Prepare reaches one node, and that node loses
// its promise and recovers before the Promise is delivered. A trace in testdata shows the same scenario.
func stalePromise(c *simCluster) {
	(&trace{c: c, quiet: true}).elect(failing{}, c.node(2))
	c.candidate(1) // only node 5 receives the Prepare, and its Promise is delayed
	c.to(wire.KindPrepare, 1, 5)
	c.loseAndRecover(5, 2, 3, 4) // node 5 loses its promise and recovers
	// Node 2, which still leads, gets "a" chosen by nodes 2, 4 and 5.
	c.propose(c.node(2), "a")
	c.sync(c.node(2), 1<<30)
	for _, n := range []wire.NodeID{4, 5} {
		c.to(wire.KindAccept, 2, n)
		c.to(wire.KindAccepted, n, 2)
	}
	if c.maxSeen != 2 {
		c.t.Fatalf("slots chosen: %d", c.maxSeen)
	}
	// Node 3 promises node 1, and node 5's old promise arrives.
	c.to(wire.KindPrepare, 1, 3)
	c.to(wire.KindPromise, 3, 1)
	c.to(wire.KindPromise, 5, 1)
	c.sync(c.node(1), 1<<30)
	for _, n := range []wire.NodeID{3, 4} {
		c.to(wire.KindAccept, 1, n)
		c.to(wire.KindAccepted, n, 1)
	}
}

// twoChanges is a scenario in which two leaders propose changes to the same configuration and both changes are chosen.
// Only the first may take effect. A trace in testdata shows the same scenario.
func twoChanges(c *simCluster) {
	tr := &trace{c: c, quiet: true}
	wants := func(leader, gone wire.NodeID, heard ...wire.NodeID) {
		c.change(c.node(leader), Change{Remove: gone})
		for _, n := range heard {
			c.to(wire.KindAccept, leader, n)
		}
		c.crash(c.node(leader), 1<<30)
		c.net = nil
	}
	tr.elect(failing{}, c.node(1))
	c.settle(4, func() bool { return false })
	c.propose(c.node(1), "a")
	c.propose(c.node(1), "b")
	c.sync(c.node(1), 1<<30)
	c.net = nil // no other node receives these proposals
	wants(1, 5, 2)
	c.side = map[wire.NodeID]bool{2: true}
	tr.elect(failing{}, c.node(3))
	c.settle(4, func() bool { return false })
	wants(3, 1, 4, 5)
	c.side = nil
	c.start(c.node(1))
	c.settle(80, func() bool { return false }) // long enough to elect a leader
}

// absentMembers is a scenario in which only three of five nodes are reachable, and the leader is asked to add a sixth
// that is cut off too. The leader must not propose the change, because the new members would have no quorum.
func absentMembers(c *simCluster) {
	c.side = map[wire.NodeID]bool{1: true, 2: true, 3: true}
	(&trace{c: c, quiet: true}).elect(failing{}, c.node(1))
	c.settle(4, func() bool { return false })
	if o, err := c.change(c.node(1), Change{Add: wire.Member{Node: c.join(0).id}}); o != Taken {
		c.t.Fatalf("the change is refused: %v, %v", o, err)
	}
	c.settle(100, func() bool { return false })
	c.propose(c.node(1), "a")
	if !c.settle(100, func() bool { return c.where["a"] != 0 }) {
		c.t.Fatalf("LIVENESS: the change has stopped a majority that was serving")
	}
}

// olderCopy is a scenario in which a node restarts from an older copy of its data directory. If it votes without the
// startup check, two values are chosen in one slot. A trace in testdata shows the same scenario.
func olderCopy(c *simCluster) {
	(&trace{c: c, quiet: true}).elect(failing{}, c.node(1))
	// Node 2 becomes leader with promises from nodes 3 and 5. Node 1 does not notice, and node 5 then loses its
	// promise.
	c.candidate(2)
	for _, n := range []wire.NodeID{3, 5} {
		c.to(wire.KindPrepare, 2, n)
		c.to(wire.KindPromise, n, 2)
	}
	c.crash(c.node(5), 0)
	c.rot(c.node(5), 1)
	c.node(5).recoveryReason, c.rotted = "", false // node 5 is unaware of the loss
	c.start(c.node(5))
	c.runStartupCheck(5, 1, 2)
	c.propose(c.node(1), "a")
	c.sync(c.node(1), 1<<30)
	for _, a := range []struct{ leader, voter wire.NodeID }{{1, 4}, {1, 5}, {2, 3}, {2, 4}} {
		c.to(wire.KindAccept, a.leader, a.voter)
		c.to(wire.KindAccepted, a.voter, a.leader)
	}
}

// runStartupCheck exchanges the startup check messages between the restarted node n and the given peers.
func (c *simCluster) runStartupCheck(n wire.NodeID, others ...wire.NodeID) {
	for _, other := range others {
		c.to(wire.KindBack, n, other)
		c.to(wire.KindSeen, other, n)
	}
}

// olderVote is a scenario in which an older copy of a log ends at the right slot but lacks a higher-ballot vote in it.
// If the startup check does not treat a vote as a promise, two values are chosen in one slot. A trace in testdata shows
// the same scenario.
func olderVote(c *simCluster) {
	(&trace{c: c, quiet: true}).elect(failing{}, c.node(1))
	c.propose(c.node(1), "a")
	c.sync(c.node(1), 1<<30)
	c.to(wire.KindAccept, 1, 5)
	c.net = nil
	// Node 2 becomes leader with promises from nodes 3 and 4, and gets a no-op chosen in that slot by nodes 2, 3 and 5.
	c.candidate(2)
	for _, n := range []wire.NodeID{3, 4} {
		c.to(wire.KindPrepare, 2, n)
		c.to(wire.KindPromise, n, 2)
	}
	c.sync(c.node(2), 1<<30)
	for _, n := range []wire.NodeID{3, 5} {
		c.to(wire.KindAccept, 2, n)
		c.to(wire.KindAccepted, n, 2)
	}
	c.crash(c.node(5), 0)
	c.rot(c.node(5), 3) // lose the promise and the votes in slots 1 and 2
	c.node(5).recoveryReason, c.rotted = "", false
	c.start(c.node(5))
	c.runStartupCheck(5, 1, 2, 3, 4)
	// Node 1, which voted for "a", runs for leader twice with nodes 4 and 5. If the planted bug is active, both nodes
	// promise on the second attempt.
	for range 2 {
		c.candidate(1)
		for _, n := range []wire.NodeID{4, 5} {
			c.to(wire.KindPrepare, 1, n)
			c.to(wire.KindReject, n, 1)
			c.to(wire.KindPromise, n, 1)
		}
	}
	c.sync(c.node(1), 1<<30)
	for _, n := range []wire.NodeID{4, 5} {
		c.to(wire.KindAccept, 1, n)
		c.to(wire.KindAccepted, n, 1)
	}
}
