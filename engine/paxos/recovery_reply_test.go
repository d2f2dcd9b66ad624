package paxos

import (
	"testing"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// TestChosenSlotsStayOutOfReplies checks the request of a node that lacks many chosen slots. If the peers replied, or if
// each sent the slots, they would fill the node's link with copies.
func TestChosenSlotsStayOutOfReplies(t *testing.T) {
	c := played(t, "cluster nodes=3; elect node=1; fill node=1 slots=300; run ticks=2").c
	leader, follower := c.node(1).r, c.node(2).r
	request := wire.Message{Kind: wire.KindHealRequest, Group: 1, From: 3, Slot: 1, Incarnations: stampOf(counterUnit, 3)}
	for _, r := range []*Replica{leader, follower} {
		request.Slot = 1
		expect(t, "the reply for the whole log", healReplyTo(r, &request), "none")
		r.Step(&request)
		expect(t, "it sends the slots", sent(r, wire.KindLearn) > 0, r == leader)

		request.Slot = r.learner.chosen
		for r.ChosenBytes(request.Slot, r.learner.chosen) <= replyChosenBytes {
			request.Slot--
		}
		expect(t, "the reply just past the limit", healReplyTo(r, &request), "none")
		request.Slot++
		expect(t, "the reply at the limit", healReplyTo(r, &request), "ordinary")
	}
}

// TestGoalBelongsToOneAttempt checks that only the attempt that has set a goal may rely on it. The votes since that goal
// carry no later incarnation.
func TestGoalBelongsToOneAttempt(t *testing.T) {
	r, rc := doubting(t, "nodes=3", 2, 0)
	first := wire.Message{From: 1, Slot: 1, Incarnations: stampOf(counterUnit, 1)}
	healReplyTo(r, &first)
	r.log.ensure(3)
	second := wire.Message{From: 1, Slot: 1, Incarnations: stampOf(2*counterUnit, 1)}
	expect(t, "the second goal, before its request", rc.goal(&second), 3)
	healReplyTo(r, &second)
	r.log.ensure(5)
	expect(t, "the second goal", rc.goal(&second), 3)
	expect(t, "the goal of a delayed first request, whose reply names the second", rc.goal(&first), 5)
}

// TestCatchUpPutsOffTheDeadline checks that a node does not give up on a voter whose slots it is still learning, and that
// other progress does not keep it waiting.
func TestCatchUpPutsOffTheDeadline(t *testing.T) {
	for prefix, givesUp := range map[wire.Slot]bool{1: true, 2: false} {
		r, rc := requesting(t, "nodes=3", 1, remedy.SawReboot)
		markReplied(r, 2)
		r.peers[r.index(3)].prefix = prefix
		r.now += tornTailWait * r.election.ticks()
		r.learner.chosen = 1
		rc.noteCatchUp()
		expect(t, "gives up", rc.waitedEnough(), givesUp)
		r.now += tornTailWait * r.election.ticks()
		rc.noteCatchUp()
		expect(t, "gives up without further progress", rc.waitedEnough(), true)
	}
}
