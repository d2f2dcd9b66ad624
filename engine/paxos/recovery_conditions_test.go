package paxos

import (
	"fmt"
	"slices"
	"testing"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file fail if a condition, bound or loop of recovery is wrong ('make recovery-mutants').

const counterUnit = 1 << 32 // the lowest incarnation with counter 1

// doubting returns a node of a new cluster, which has just started with the given evidence.
func doubting(t *testing.T, cluster string, id wire.NodeID, e remedy.Evidence) (*Replica, *recovery) {
	r := played(t, "cluster "+cluster).c.node(id).r
	var st State
	st.doubts.add(e, "test")
	r.begin()
	r.recovery.start(&st)
	return r, &r.recovery
}

// requesting is like doubting, for a node that has sent its request.
func requesting(t *testing.T, cluster string, id wire.NodeID, e remedy.Evidence) (*Replica, *recovery) {
	r, rc := doubting(t, cluster, id, e)
	rc.beginAttempt(0)
	sent(r, 0)
	return r, rc
}

// sent drains r's output, and returns the number of messages of the given kind.
func sent(r *Replica, kind wire.Kind) (n int) {
	release(drainSeeing(r, func(m *wire.Message) {
		if m.Kind == kind {
			n++
		}
	}))
	r.begin()
	return n
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func stampOf(number uint64, nodes ...wire.NodeID) (stamp []byte) {
	for _, n := range nodes {
		stamp = wire.AppendIncarnation(stamp, wire.Incarnation{Node: n, Number: number})
	}
	return stamp
}

func membershipOf(base wire.Slot, nodes ...wire.NodeID) *wire.Membership {
	m := &wire.Membership{Base: base, Last: slices.Max(nodes)}
	for _, n := range nodes {
		m.Members = append(m.Members, wire.Member{Node: n})
	}
	return m
}

func markReplied(r *Replica, nodes ...wire.NodeID) {
	for _, n := range nodes {
		r.promises.parts[r.index(n)].complete = true
	}
}

// givePart gives r an ordinary reply from node 2 that covers the slots m.First to m.Last.
func givePart(r *Replica, m wire.Message) {
	m.Kind = wire.KindHealReply
	m.Group = 1
	m.From = 2
	m.Slot = 1
	m.Parts = max(m.Parts, 1)
	m.Incarnations = r.incarnations.encode(nil, r.recovery.state.attempt)
	f := m.Encode(testCluster)
	defer f.Release()
	m = mustDecode(f)
	r.recovery.onHealReply(&m, r.index(2))
}

// TestPollCountsOnlyRecentAnswers checks that a peer that may be gone does not make a node send its request.
func TestPollCountsOnlyRecentAnswers(t *testing.T) {
	const valid = 50 // RetransmitTicks + ElectionTicks
	for name, c := range map[string]struct {
		between  func(*recovery)
		requests bool
	}{
		"just in time":  {func(rc *recovery) { rc.now += valid }, true},
		"too long ago":  {func(rc *recovery) { rc.now += valid + 1 }, false},
		"another poll":  {func(rc *recovery) { rc.state.poll.round ^= 1 }, false},
		"a late answer": {func(rc *recovery) { rc.onPollAnswer(&wire.Message{Round: rc.state.poll.round ^ 1}, 1) }, true},
	} {
		_, rc := doubting(t, "nodes=3", 1, remedy.SawDamage)
		rc.pollTick()
		rc.onPollAnswer(&wire.Message{From: 2, Round: rc.state.poll.round}, 1)
		c.between(rc)
		rc.onPollAnswer(&wire.Message{From: 3, Round: rc.state.poll.round}, 2)
		expect(t, name, rc.state.attempt != 0, c.requests)
	}
}

// TestWhoPolls checks which nodes send a poll, to whom and when.
func TestWhoPolls(t *testing.T) {
	for e, want := range map[remedy.Evidence]bool{0: false, remedy.SawDamage: true, remedy.SawDamage | remedy.VouchLog: false} {
		r, rc := doubting(t, "nodes=3", 1, e)
		expect(t, fmt.Sprint("polling when ", e.Verdict()), rc.polling(), want)
		rc.askAll()
		rc.onPoll(&wire.Message{From: 2, Round: roundPoll}, 1, false)
		expect(t, "notes a recovering peer", rc.state.others != 0, e != 0)
		expect(t, "reports a recovery quorum", r.Status().HealQuorum != 0, e != 0)
		expect(t, "requests before the poll's end", sent(r, wire.KindHealRequest), 0)
	}
	r := played(t, "cluster nodes=4 window=2 alpha=2; elect node=1; change node=1 remove=4; run ticks=20").c.node(2).r
	r.Doubt("test")
	for range r.c.RetransmitTicks + 1 {
		r.Tick()
	}
	expect(t, "two polls to the remaining peers", sent(r, wire.KindBack), 4)

	_, rc := doubting(t, "nodes=3; join", 4, remedy.SawReboot)
	rc.members.voters = rc.members.announced.without(rc.self)
	expect(t, "a rebooted non-voter needs no answer", rc.couldFinish(), true)
}

// TestCopyOfANonVoterPolls checks that a copy sends no request before it has learned whether it was promoted. It would
// outdate the voter's real log.
func TestCopyOfANonVoterPolls(t *testing.T) {
	r, rc := doubting(t, "nodes=3; join", 4, remedy.SawMove)
	r.members.voters = 0b111
	r.peers[0].prefix = 1
	r.peers[1].prefix = 1
	expect(t, "peers that are ahead", rc.enoughAtBestEffort(0b011, 0), false)
	expect(t, "one of them counts", rc.enoughAtBestEffort(0b011, 0b001), true)
	expect(t, "a peer that is not ahead", rc.enoughAtBestEffort(0b100, 0), true)
	r.members.removed = true
	expect(t, "removed", rc.enoughAtBestEffort(0, 0), true)
}

// TestLargerRecoveryQuorums checks the sizes that differ from a majority. A smaller one could miss a lost vote.
func TestLargerRecoveryQuorums(t *testing.T) {
	q := Quorums{Prepare: 5, Accept: 3, Fast: 3}
	expect(t, "mode fast", recoveryQuorum(5, q, ModeFast), 5)
	expect(t, "mode multi", recoveryQuorum(5, q, ModeMulti), 3)
	_, rc := doubting(t, "nodes=2; join", 3, remedy.SawDamage)
	rc.members.configs[0] = rc.members.configure(*membershipOf(0, 1, 2))
	expect(t, "a non-member beside two members", rc.quorum(), 2)
}

// TestRepliesCoverEveryChange checks rule 2 on node 3, which has replies from nodes 1 and 2. They meet every quorum of four
// members, but not of five.
func TestRepliesCoverEveryChange(t *testing.T) {
	vote := func(m *wire.Membership) (v foundVote) {
		f := wire.NewMembersAccept(m)
		t.Cleanup(f.Release)
		v.Ballot = wire.NewBallot(1, 1)
		wire.SealAccept(f, testCluster, 1, 1, v.Ballot, 1, 0)
		v.Value = wire.TrustedValue(f)
		return v
	}
	four := vote(membershipOf(0, 1, 2, 3, 4))
	five := vote(membershipOf(1, 1, 2, 3, 4, 5))
	for name, c := range map[string]struct {
		found []foundVote
		want  bool
	}{
		"one change":                 {[]foundVote{four}, true},
		"a second change":            {[]foundVote{four, {}, five}, false},
		"a change that has no basis": {[]foundVote{five}, true},
	} {
		r, rc := requesting(t, "nodes=3 window=1 alpha=2", 3, remedy.SawDamage)
		markReplied(r, 1, 2)
		expect(t, name, rc.coversChanges(c.found), c.want)
		expect(t, name+": status shows a missing reply", r.Status().HealQuorum > 2, !c.want)
		rc.state.lsn = 1
		expect(t, name+": status at the end", r.Status().HealQuorum, 2)
	}
}

// TestInitialMembersGoOnlyToAJoiner checks who sends and takes the initial configuration. Any other use would replace the
// members whose replies a recovery needs.
func TestInitialMembersGoOnlyToAJoiner(t *testing.T) {
	for name, change := range map[string]func(*recovery){
		"":               func(*recovery) {},
		"after a change": func(rc *recovery) { rc.members.current().Slot = 4 },
		"unknown":        func(rc *recovery) { rc.members.current().nodes = 0 },
		"to a member":    func(rc *recovery) { rc.members.current().nodes = 7 },
	} {
		r, rc := doubting(t, "nodes=2", 1, 0)
		rc.members.announce([]wire.Member{{Node: 3}})
		change(rc)
		rc.sendInitialMembers(r.index(3))
		expect(t, "sent "+name, sent(r, wire.KindMembers) > 0, name == "")
	}
	var most []wire.NodeID
	for n := range wire.NodeID(membersMax) {
		most = append(most, n+1)
	}
	for name, change := range map[string]func(*recovery, *wire.Membership){
		"":               func(*recovery, *wire.Membership) {},
		"not recovering": func(rc *recovery, _ *wire.Membership) { rc.state = recoveryState{} },
		"known already":  func(rc *recovery, _ *wire.Membership) { rc.members.current().nodes = 1 },
		"a later one":    func(_ *recovery, m *wire.Membership) { m.Slot, m.From = 4, 9 },
		"too large":      func(_ *recovery, m *wire.Membership) { *m = *membershipOf(0, append(most, 99)...) },
	} {
		_, rc := doubting(t, "nodes=3; join", 4, remedy.SawDamage)
		m := membershipOf(0, most...)
		change(rc, m)
		rc.adoptInitialMembers(&wire.Message{Members: wire.AppendMembership(nil, m)})
		expect(t, "taken "+name, len(rc.members.current().Members) > 0, name == "")
	}
}

// TestStuckIsReportedOnlyWhileTrue checks the event that sends an operator to a remedy which may lose data.
func TestStuckIsReportedOnlyWhileTrue(t *testing.T) {
	_, rc := doubting(t, "nodes=3", 1, remedy.SawDamage)
	rc.noteRecovering(1)
	expect(t, "two of three recover", rc.state.stuck, true)
	rc.noteIntact(1)
	expect(t, "the peer has recovered", rc.state.stuck, false)
	_, rc = doubting(t, "nodes=1", 1, remedy.SawDamage)
	rc.checkStuck()
	expect(t, "the cluster may have grown", rc.state.stuck, false)
}

// TestEveryIncarnationIsStored checks the bookkeeping behind rule 3. A missed incarnation lets a forgotten vote count.
func TestEveryIncarnationIsStored(t *testing.T) {
	r, rc := doubting(t, "nodes=3; elect node=2", 2, 0)
	before := r.disk.lsn
	for range 2 {
		rc.noteIncarnations(&wire.Message{Incarnations: stampOf(counterUnit, 1, 3)})
	}
	expect(t, "records", r.disk.lsn-before, 1)
	expect(t, "the second entry", r.incarnations.numbers[2], counterUnit)
	knowsThird := &wire.Message{Incarnations: stampOf(counterUnit, 3)}
	expect(t, "known without node 1", r.incarnations.knownTo(knowsThird, 0b111), false)
	expect(t, "known without node 3", r.incarnations.knownTo(&wire.Message{Incarnations: stampOf(counterUnit, 1)}, 0b111), false)
	expect(t, "known once node 1 is removed", r.incarnations.knownTo(knowsThird, 0b110), true)
	expect(t, "nodes that have stored them", r.proposer.leading.storedIncarnations(), 0b010)
}

// TestStartupCheckWaitsForEachVoter checks that the first voter is awaited too, that a non-voter is not, and that only the
// silent ones are asked again.
func TestStartupCheckWaitsForEachVoter(t *testing.T) {
	for _, last := range []int{0, 1} {
		r := played(t, "cluster nodes=3; crash node=3; restart node=3 asks").c.node(3).r
		rc := &r.recovery
		r.begin()
		rc.members.announce([]wire.Member{{Node: 4}})
		rc.onSeen(&wire.Message{Round: rc.startup.number}, 1-last)
		rc.askSeen()
		expect(t, "asked again", sent(r, wire.KindBack), 1)
		expect(t, "waits after one answer", rc.startup.waiting(), true)
		rc.onSeen(&wire.Message{Round: rc.startup.number}, last)
		expect(t, "waits after both", rc.startup.waiting(), false)
	}
}

// TestOwnIncarnationDuringRecovery checks the numbers that are no sign of a rollback. Taking one for that could halt a
// cluster after a power loss.
func TestOwnIncarnationDuringRecovery(t *testing.T) {
	r, rc := doubting(t, "nodes=3", 1, remedy.SawUnfinished)
	r.incarnations.set(r.self, counterUnit)
	rc.onOwnIncarnation(counterUnit+1, &wire.Message{})
	expect(t, "an abandoned request with our counter", rc.state.verdict, remedy.UnfinishedWrite)

	_, rc = requesting(t, "nodes=3", 1, remedy.SawReboot)
	rc.onOwnIncarnation(5*counterUnit, &wire.Message{})
	expect(t, "the counter after an unsynced request was forgotten", rc.state.attempt/counterUnit, 6)

	r, rc = doubting(t, "nodes=3", 1, remedy.SawDamage|remedy.VouchLog)
	rc.onOwnIncarnation(vouchJump+1, &wire.Message{})
	expect(t, "adopted while the last record is written", r.incarnations.own(), vouchJump+1)
	expect(t, "the record that ends the recovery", rc.state.lsn, r.disk.lsn)

	for _, fresh := range []bool{true, false} {
		r, rc = doubting(t, "nodes=3; join", 4, 0)
		r.c.Fresh = fresh
		rc.onOwnIncarnation(counterUnit, &wire.Message{})
		expect(t, fmt.Sprintf("a non-voter recovers, with Fresh %v", fresh), rc.state != recoveryState{}, !fresh)
	}
}

// TestDeadlineNeedsAQuorum checks with whose replies a voter of five goes on at the deadline.
func TestDeadlineNeedsAQuorum(t *testing.T) {
	for _, c := range []struct {
		quorums  string
		evidence remedy.Evidence
		replied  []wire.NodeID
		want     bool
	}{
		{"", remedy.SawReboot, []wire.NodeID{2, 3}, true},
		{"", remedy.SawMove, []wire.NodeID{2, 3, 4}, false},
		{"", remedy.SawReboot, []wire.NodeID{2}, false},
		{"", remedy.SawUnfinished, []wire.NodeID{2, 3, 4}, false},
		{"", remedy.SawUnfinished | remedy.SawReboot, []wire.NodeID{2, 3, 4}, false},
		{"", remedy.SawCopy, []wire.NodeID{2, 3, 4}, false},
		{" p1=4 p2=2", remedy.SawReboot, []wire.NodeID{2}, true},
		{" p1=2 p2=4", remedy.SawReboot, []wire.NodeID{2}, true},
	} {
		r, rc := requesting(t, "nodes=5"+c.quorums, 1, c.evidence)
		markReplied(r, c.replied...)
		r.now += tornTailWait*r.election.ticks() - 1
		expect(t, fmt.Sprintf("%+v, a tick early", c), rc.waitedEnough(), false)
		r.now++
		expect(t, fmt.Sprintf("%+v", c), rc.waitedEnough(), c.want)
	}
}

// TestWhatANonVoterWaitsFor checks the waits of a node that may have forgotten its promotion, and of one that cannot have.
func TestWhatANonVoterWaitsFor(t *testing.T) {
	r, rc := requesting(t, "nodes=3; join", 4, remedy.SawReboot)
	r.election.leader = r.nodes[0]
	r.now += tornTailWait * r.election.ticks()
	expect(t, "a silent leader", rc.waitedEnough(), true)
	r.peers[0].heard = r.now
	expect(t, "a leader that has yet to reply", rc.waitedEnough(), false)
	r.members.removed = true
	expect(t, "removed", rc.waitedEnough(), true)

	r, rc = doubting(t, "nodes=3; join", 4, remedy.SawUnfinished)
	rc.tick()
	rc.tick()
	expect(t, "an unfinished write ends with the first record", rc.state.lsn, 1)
	expect(t, "requests", sent(r, wire.KindHealRequest), 0)
	_, rc = requesting(t, "nodes=3; join", 4, remedy.SawUnfinished)
	expect(t, "needs no reply although it has asked", rc.needsNoReply(), false)
}

// TestRecoveryFetchesOnlyFromMembers checks that a recovering node does not fetch from a removed peer. It ignores that peer's
// replies, so it would ask for ever.
func TestRecoveryFetchesOnlyFromMembers(t *testing.T) {
	r := played(t, "cluster nodes=4 window=2 alpha=2; elect node=1; change node=1 remove=4; run ticks=15;"+
		"propose node=1 values=(a); settle; crash node=3; torn node=3; restart node=3").c.node(3).r
	sent(r, 0)
	r.peers[r.index(4)].prefix = r.learner.chosen + 1
	r.recovery.learnWithoutLeader()
	expect(t, "fetches from the removed node", sent(r, wire.KindFetch), 0)
	r.peers[r.index(2)].prefix = r.learner.chosen + 1
	r.recovery.learnWithoutLeader()
	expect(t, "fetches from a member", sent(r, wire.KindFetch), 1)
}

// TestRecoveryKeepsAsking checks the messages without which a recovery would hang, and that it ends them.
func TestRecoveryKeepsAsking(t *testing.T) {
	r, rc := requesting(t, "nodes=3", 3, remedy.SawDamage)
	r.peers[0].prefix = 4
	rc.learnWithoutLeader()
	expect(t, "fetches from the first peer", sent(r, wire.KindFetch), 1)
	r.learner.chosen = 1
	rc.ask(1)
	expect(t, "the first slot asked for", r.promises.parts[1].need, 2)
	sent(r, 0)
	rc.state.lsn = 1
	r.now += 100
	rc.askAll()
	rc.askAgain()
	expect(t, "requests after the end", sent(r, wire.KindHealRequest), 0)
}

// TestReplyInParts checks that the parts of a reply are kept, and that no slot between them is left out.
func TestReplyInParts(t *testing.T) {
	r, rc := requesting(t, "nodes=3", 1, remedy.SawDamage)
	for i, c := range []struct {
		part     wire.Message
		need     wire.Slot
		requests int
	}{
		{wire.Message{First: 1, Last: 9, Trimmed: 1}, 1, 0},
		{wire.Message{First: 5, Last: 6, Part: 1, Parts: 3}, 1, 0},
		{wire.Message{First: 1, Last: 4, Parts: 3}, 7, 0},
		{wire.Message{First: 1, Last: 8}, 7, 0},
		{wire.Message{First: 7, Last: 8, Part: 2, Parts: 3}, 9, 1},
		{wire.Message{First: 7, Last: 8, Part: 2, Parts: 3}, 9, 0},
	} {
		givePart(r, c.part)
		expect(t, fmt.Sprint("next slot after part ", i), r.promises.parts[1].need, c.need)
		expect(t, fmt.Sprint("requests after part ", i), sent(r, wire.KindHealRequest), c.requests)
	}
	rc.state.bestEffort = 0b010
	r.now++
	givePart(r, wire.Message{First: 9, Last: ^wire.Slot(0)})
	expect(t, "complete", rc.replied(), 0b010)
	expect(t, "counts although it began at best effort", rc.answered(), 0)
	expect(t, "the deadline starts at the last reply", rc.state.lastReply, r.now)
	r.now++
	givePart(r, wire.Message{First: 1, Last: 2})
	expect(t, "the deadline waits for a second reply in parts", rc.state.lastReply, r.now)

	for last, need := range map[wire.Slot]wire.Slot{2: 4, 4: 5} {
		r, _ = requesting(t, "nodes=3", 1, remedy.SawDamage)
		r.promises.parts[1].need = 4
		givePart(r, wire.Message{First: 1, Last: last})
		expect(t, "next slot after a reply to an earlier request", r.promises.parts[1].need, need)
	}
	for chosen, fetches := range []int{1, 0} {
		r, _ = requesting(t, "nodes=3", 1, remedy.SawDamage)
		r.learner.chosen = wire.Slot(chosen)
		givePart(r, wire.Message{First: 2, Last: 9, Trimmed: 1})
		expect(t, "fetches of the trimmed slot", sent(r, wire.KindFetch), fetches)
	}
}

// TestRepliesThatCannotBeHeld checks that a recovery neither exceeds its memory nor ends without a vote that it cannot store.
func TestRepliesThatCannotBeHeld(t *testing.T) {
	r, _ := requesting(t, "nodes=3", 1, remedy.SawDamage)
	givePart(r, wire.Message{First: 1, Last: 1})
	r.c.PromiseTotalMax = 2 * r.promises.bytes()
	givePart(r, wire.Message{First: 2, Last: 2})
	expect(t, "bytes at the limit", r.promises.bytes(), r.c.PromiseTotalMax)
	givePart(r, wire.Message{First: 3, Last: 3})
	expect(t, "bytes past the limit", r.promises.bytes(), 0)

	r, rc := requesting(t, "nodes=2", 1, remedy.SawDamage)
	giveHealReply(r, wire.Message{From: 2, Votes: voteIn(t, 4*wire.SlotsAheadMax)}, false)
	expect(t, "ends without a vote far ahead", rc.state.lsn != 0, false)
}

func voteIn(t *testing.T, s wire.Slot) []byte {
	v, _ := voteFor(t, "v", s, wire.NewBallot(1, 2))
	return wire.AppendVote(nil, v)
}

// TestIntactQuorumOverrulesBestEffort checks that the votes of a peer that may have diverged are not adopted needlessly.
func TestIntactQuorumOverrulesBestEffort(t *testing.T) {
	r, rc := requesting(t, "nodes=5", 1, remedy.SawUnfinished)
	giveHealReply(r, wire.Message{From: 2, Votes: voteIn(t, 1)}, true)
	markReplied(r, 3, 4, 5)
	rc.tryFinish()
	expect(t, "ended", rc.state.lsn != 0, true)
	expect(t, "last vote", r.acceptor.lastVoted(), 0)
}

// TestWhereAReplyEnds checks that a reply leaves out later votes, or it would never end under load, but includes the
// votes that its sender has recovered.
func TestWhereAReplyEnds(t *testing.T) {
	r, rc := doubting(t, "nodes=3", 2, 0)
	expect(t, "reply without an incarnation", healReplyTo(r, &wire.Message{From: 1, Slot: 1}), "none")
	request := wire.Message{From: 1, Slot: 1, Incarnations: stampOf(counterUnit, 1)}
	expect(t, "reply", healReplyTo(r, &request), "ordinary")
	r.log.ensure(3)
	healReplyTo(r, &request)
	expect(t, "end of a repeated reply", rc.goal(&request), 0)
	rc.adoptVotes(nil)
	expect(t, "end after a recovery", rc.goal(&request), 3)

	r, _ = doubting(t, "nodes=3", 2, remedy.SawDamage)
	request.Incarnations = wire.AppendIncarnation(nil, bestEffortEntry)
	expect(t, "best-effort reply without an incarnation", healReplyTo(r, &request), "none")
}

// TestHighestNodeIDRecoversInFull checks the node whose ID marks best-effort messages, and so cannot send any.
func TestHighestNodeIDRecoversInFull(t *testing.T) {
	st := NewState(0)
	st.TornTail("test")
	r := New(Config{Cluster: testCluster, Group: 1, Self: noNode, Nodes: []wire.NodeID{1, 2, noNode}}, st)
	defer r.Close()
	expect(t, "verdict", r.recovery.state.verdict, remedy.Damaged)
}

// TestTrimmedSlotsAreSkippedForAnAuxiliary checks the first node too, whose index is 0.
func TestTrimmedSlotsAreSkippedForAnAuxiliary(t *testing.T) {
	r := played(t, "cluster nodes=3 window=1 alpha=2 aux=(3)").c.node(3).r
	r.learner.trimmed = 5
	r.aux.self = false
	r.aux.nodes = 1
	request := wire.Message{From: 1, Slot: 1, Incarnations: bestEffortStamp(1, counterUnit)}
	expect(t, "skips trimmed slots for an auxiliary that is the first node", r.recovery.skipsTrimmed(&request), true)
}

// TestConditionsAfterTheRequest checks what raises, restarts or prolongs a recovery whose request has been sent.
func TestConditionsAfterTheRequest(t *testing.T) {
	_, rc := requesting(t, "nodes=3", 1, remedy.SawUnfinished)
	rc.onOwnIncarnation(rc.state.attempt^1, &wire.Message{Kind: wire.KindHealReply})
	expect(t, "another log has used our counter", rc.state.verdict, remedy.Damaged)
	expect(t, "the counter of the new poll", rc.state.poll.counter, 0)

	r, rc := requesting(t, "nodes=3; join", 4, remedy.SawMove)
	r.now += tornTailWait * r.election.ticks()
	expect(t, "a moved joiner goes on without a leader", rc.waitedEnough(), false)
	r.members.voters = 0
	r.election.leader = 1
	rc.askAgain()
	expect(t, "requests to the leader alone", sent(r, wire.KindHealRequest), 1)
}

// TestJoiningNodeExpectsNoWitness checks that a node does not wait for voters that have yet to add it, and so ignore it. An
// election that has found its addition would wait for its promise.
func TestJoiningNodeExpectsNoWitness(t *testing.T) {
	rc := &played(t, "cluster nodes=3; crash node=3; restart node=3 asks connect=100").c.node(3).r.recovery
	expect(t, "a voter waits", rc.expectsWitness(), true)
	rc.members.voters = rc.members.voters.without(rc.self)
	expect(t, "another node waits", rc.expectsWitness(), false)
}
