package paxos

import (
	"slices"
	"testing"

	"github.com/paxbench/paxbench/internal/remedy"
	"github.com/paxbench/paxbench/wire"
)

// The tests in this file each fail if one clause of a safety condition is dropped; see internal/test/mutate.

// TestAckRunJoinsOnlyItsOwnVotes checks that one acknowledgment never claims a vote that differs from the one cast.
func TestAckRunJoinsOnlyItsOwnVotes(t *testing.T) {
	classic, fast := ackRun{2, 7, 10, 1, 0}, ackRun{2, 7, 10, 1, 50}
	for name, c := range map[string]struct {
		run, next ackRun
		want      bool
	}{
		"next slot":          {classic, ackRun{2, 7, 11, 1, 0}, true},
		"next tag":           {fast, ackRun{2, 7, 11, 1, 51}, true},
		"another receiver":   {classic, ackRun{4, 7, 11, 1, 0}, false},
		"another ballot":     {classic, ackRun{2, 8, 11, 1, 0}, false},
		"a gap":              {classic, ackRun{2, 7, 12, 1, 0}, false},
		"another tag":        {fast, ackRun{2, 7, 11, 1, 52}, false},
		"classic after fast": {fast, ackRun{2, 7, 11, 1, 0}, false},
		"full":               {ackRun{2, 7, 10, wire.WindowMax, 0}, ackRun{2, 7, 10 + wire.WindowMax, 1, 0}, false},
	} {
		if got := c.run.add(c.next.to, c.next.ballot, c.next.first, c.next.tag); got != c.want {
			t.Errorf("%s: joined: %v", name, got)
		}
	}
}

// TestAdoptKeepsBetterVotes checks that a recovery never replaces a chosen value or lowers a vote.
func TestAdoptKeepsBetterVotes(t *testing.T) {
	r := played(t, "cluster nodes=3; elect node=1; propose node=1 values=(a); settle; propose node=1 values=(b)").c.node(1).r
	f := testAccept("other")
	defer f.Release()
	wire.SealAccept(f, testCluster, 1, 1, r.election.ballot, 1, 0)
	chosen, higher := r.learner.chosen, wire.NewBallot(9, 2)
	for _, c := range []struct {
		slot   wire.Slot
		ballot wire.Ballot
		want   string
	}{{chosen, higher, "a"}, {chosen + 1, r.election.ballot - 1, "b"}, {chosen + 1, higher, "other"}} {
		r.acceptor.adopt(c.slot, wire.Vote{Ballot: c.ballot, Value: wire.TrustedValue(f)})
		if got := payload(r.log.get(c.slot).value()); got != c.want {
			t.Errorf("slot %d holds %q after a vote at %v, want %q", c.slot, got, c.ballot, c.want)
		}
	}
}

// TestOnlyASuccessorChangesTheMembers checks that a chosen change has no effect unless it follows the configuration in
// force. Otherwise two changes from one base could leave quorums that don't overlap.
func TestOnlyASuccessorChangesTheMembers(t *testing.T) {
	members := []wire.Member{{Node: 1, Addr: "a"}, {Node: 2, Addr: "b"}}
	h := Memberships{{Slot: 5, From: 10, Last: 3, Members: members}}
	for name, c := range map[string]struct {
		slot, base wire.Slot
		last       wire.NodeID
		want       int
	}{
		"successor": {10, 5, 3, 2}, "another base": {10, 4, 3, 1}, "base not in force": {9, 5, 3, 1}, "frees an ID": {10, 5, 2, 1},
	} {
		f := wire.NewMembersAccept(&wire.Membership{Base: c.base, Last: c.last, Members: members})
		wire.SealAccept(f, testCluster, 1, 1, wire.NewBallot(1, 1), c.slot, 0)
		if got := h.After(c.slot, wire.TrustedValue(f), 4); len(got) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
		f.Release()
	}
}

// TestEachSlotHasItsConfiguration checks that a slot is decided by the members in force for it, not by the newest ones.
func TestEachSlotHasItsConfiguration(t *testing.T) {
	ms := membership{configs: []configuration{{Membership: wire.Membership{From: 3}}, {Membership: wire.Membership{From: 10}}}}
	for s, want := range map[wire.Slot]wire.Slot{1: 3, 9: 3, 10: 10, 11: 10} {
		if got := ms.configOf(s).From; got != want {
			t.Errorf("slot %d has the configuration from %d", s, got)
		}
	}
}

// TestAnyTraceOfAChangeCounts checks every sign that the members have changed. A replica that missed one would recover
// its votes from a quorum of the wrong nodes.
func TestAnyTraceOfAChangeCounts(t *testing.T) {
	grown := func(ms *membership) configuration {
		c := *ms.current()
		c.Last = 4
		return c
	}
	for name, change := range map[string]func(*membership){
		"none":          func(*membership) {},
		"a peer's word": func(ms *membership) { ms.others = true },
		"upcoming":      func(ms *membership) { ms.configs = append(ms.configs, grown(ms)) },
		"current":       func(ms *membership) { ms.configs = slices.Insert(ms.configs, 0, grown(ms)) },
		"joined":        func(ms *membership) { ms.c.Join = true },
	} {
		ms := &played(t, "cluster nodes=3").c.node(1).r.members
		if change(ms); ms.changed() != (name != "none") {
			t.Errorf("%s: changed: %v", name, ms.changed())
		}
	}
}

// TestChangeWaitsForItsPredecessors checks each reason why a leader may not begin a membership change yet.
func TestChangeWaitsForItsPredecessors(t *testing.T) {
	for name, delay := range map[string]func(*leader){
		"none":                       func(*leader) {},
		"a change is proposed":       func(l *leader) { l.members.proposed = append(l.members.proposed, *l.members.current()) },
		"inherited slots are open":   func(l *leader) { l.barrier = l.learner.chosen + 1 },
		"no quorum has them on disk": func(l *leader) { l.inherited = false },
	} {
		l := played(t, "cluster nodes=3; elect node=1; run ticks=5").c.node(1).r.proposer.leading
		delay(l)
		if o, err := l.beginChange(Change{Remove: 3}); err != nil || (o == Taken) != (name == "none") {
			t.Errorf("%s: %v, %v", name, o, err)
		}
	}
}

// TestLearnedMeansOnDisk checks who counts as having the slots before a change: a node that a power loss could rob of them
// does not.
func TestLearnedMeansOnDisk(t *testing.T) {
	l := played(t, "cluster nodes=3; elect node=1").c.node(1).r.proposer.leading
	l.followers[0].learned, l.followers[1].learned, l.followers[2].learned = 5, 5, 4
	if got := l.learned(5, l.disk.durable); got != nodeSet(0).with(0).with(1) {
		t.Errorf("with the leader's record on disk: %b", got)
	}
	if got := l.learned(5, l.disk.durable+1); got != nodeSet(0).with(1) {
		t.Errorf("without it: %b", got)
	}
}

// TestLatePromiseCoversTheNextConfiguration checks that a promise counts toward a change only if it reports all slots
// that the new members may decide, and no other leader's vote in them.
func TestLatePromiseCoversTheNextConfiguration(t *testing.T) {
	f := testAccept("x")
	defer f.Release()
	wire.SealAccept(f, testCluster, 1, 1, wire.NewBallot(1, 1), 1, 0)
	vote := func(m *wire.Message, s wire.Slot, b wire.Ballot) {
		m.Votes = wire.AppendVote(nil, wire.Vote{Slot: s, Ballot: b, Value: wire.TrustedValue(f)})
	}
	for name, c := range map[string]struct {
		alter  func(m *wire.Message, first wire.Slot)
		counts bool
	}{
		"complete":              {func(*wire.Message, wire.Slot) {}, true},
		"starts late":           {func(m *wire.Message, first wire.Slot) { m.First = first + 1 }, false},
		"ends early":            {func(m *wire.Message, first wire.Slot) { m.Last = first }, false},
		"another leader's vote": {func(m *wire.Message, first wire.Slot) { vote(m, first, m.Ballot-1) }, false},
		"an earlier slot":       {func(m *wire.Message, first wire.Slot) { vote(m, first-1, m.Ballot-1) }, true},
		"our own proposal":      {func(m *wire.Message, first wire.Slot) { vote(m, first, m.Ballot) }, true},
	} {
		l := played(t, "cluster nodes=3; isolate node=3; elect node=1; run ticks=5; change node=1 remove=2").c.node(1).r.proposer.leading
		m := wire.Message{Kind: wire.KindPromise, From: 3, Ballot: l.election.ballot, First: 1, Last: ^wire.Slot(0)}
		c.alter(&m, l.next+wire.Slot(l.c.Alpha))
		if l.onLatePromise(&m, 2); l.grants.nodes.has(2) != c.counts {
			t.Errorf("%s: counted: %v", name, !c.counts)
		}
	}
}

// TestLeaderStaysWithinAlpha checks that a new leader proposes no inherited value in a slot whose members it cannot know
// yet, and no new value before the inherited ones.
func TestLeaderStaysWithinAlpha(t *testing.T) {
	l := played(t, "cluster nodes=3 window=2 alpha=2; elect node=1; run ticks=5").c.node(1).r.proposer.leading
	limit := l.learner.chosen + 2
	for s := l.next; s <= limit+2; s++ {
		l.put(s, testAccept("x"))
	}
	if l.proposePending(); l.next != limit+1 || l.canPropose(100) {
		t.Errorf("the next slot is %d, want %d; takes new values: %v", l.next, limit+1, l.canPropose(100))
	}
}

// TestVotesNeedTheirValue checks that a quorum of votes chooses nothing on a node that lacks the value voted for.
func TestVotesNeedTheirValue(t *testing.T) {
	r := played(t, "cluster nodes=3 mode=fast; elect node=1; run ticks=5; propose node=1 values=(a)").c.node(1).r
	s := r.log.last()
	e, fast := r.log.get(s), r.mode.(*fast)
	v := fast.votesAt(e, e.ballot)
	if fast.valueAt(e, e.tag()) == nil || fast.valueAt(e, e.tag()+1) != nil {
		t.Error("valueAt confuses two values")
	}
	if fast.checkFastQuorum(s, e); e.chosen {
		t.Error("chosen without a quorum")
	}
	v.won, v.ballot = e.tag(), wire.NewBallot(e.ballot.Counter()+2, 1)
	if fast.checkFastQuorum(s, e); e.chosen || fast.valueAt(e, e.tag()) != nil {
		t.Error("our vote at a lower ballot passes for the value of a higher one")
	}
}

// TestModesRefuseEachOthersMessages checks that a Prepare or an Accept is valid only with a scope of its mode. The scope
// says which promise it needs and, after a restart, which promise its record stands for.
func TestModesRefuseEachOthersMessages(t *testing.T) {
	for mode, own := range map[string]wire.Scope{"multi": wire.ScopeRange, "basic": wire.ScopeSlot, "fast": wire.ScopeSlot} {
		r := played(t, "cluster nodes=3 mode="+mode).c.node(1).r
		b := r.ballots.classic(wire.NewBallot(4, 2))
		for _, kind := range []wire.Kind{wire.KindPrepare, wire.KindAccept} {
			for _, scope := range []wire.Scope{wire.ScopeRange, wire.ScopeSlot} {
				if got := r.mode.valid(&wire.Message{Kind: kind, Ballot: b, Scope: scope}); got != (scope == own) {
					t.Errorf("%s: %v with scope %v: valid: %v", mode, kind, scope, got)
				}
			}
		}
	}
}

// TestRetainedSlotsMustBeProven checks when a restarted node may serve the slots below its snapshot from its log. A vote
// there may be for a value that was not chosen.
func TestRetainedSlotsMustBeProven(t *testing.T) {
	for name, c := range map[string]struct {
		state State
		want  bool
	}{
		"recorded as chosen": {State{snapshot: 5, recorded: 5, checksum: 1}, true},
		"none left":          {State{snapshot: 5, trimmed: 5}, true},
		"not recorded":       {State{snapshot: 5, recorded: 4, checksum: 1}, false},
		"no checksum":        {State{snapshot: 5, recorded: 5}, false},
	} {
		if got := c.state.proven(); got != c.want {
			t.Errorf("%s: proven: %v", name, got)
		}
	}
}

// TestLoadRestoresPromises checks that each kind of record restores the promise that it stands for, and no other.
func TestLoadRestoresPromises(t *testing.T) {
	for name, c := range map[string]struct {
		record    wire.Record
		all, slot wire.Ballot
	}{
		"promise":         {wire.Record{Kind: wire.KindRecPromise}, 7, 0},
		"slot promise":    {wire.Record{Kind: wire.KindRecPromise, Slot: 1}, 0, 7},
		"leader's vote":   {wire.Record{Kind: wire.KindAccept, Slot: 1, Scope: wire.ScopeRange}, 7, 0},
		"proposer's vote": {wire.Record{Kind: wire.KindAccept, Slot: 1, Scope: wire.ScopeSlot}, 0, 7},
	} {
		s := NewState(0)
		c.record.Ballot = 7
		if s.promise(&c.record); s.promised != c.all || s.log.ensure(1).promised != c.slot {
			t.Errorf("%s: promised %v, and %v for the slot", name, s.promised, s.log.get(1).promised)
		}
	}
}

// TestSnapshotEndsACampaign checks that a candidate or a leader gives up when it installs a snapshot, which may hide the votes that
// it has asked for.
func TestSnapshotEndsACampaign(t *testing.T) {
	for _, role := range []Role{Preparing, Leader} {
		r := played(t, "cluster nodes=3; elect node=1").c.node(1).r
		r.election.role = role
		if r.Install(r.learner.chosen+5, nil, 0); r.election.role != Follower {
			t.Errorf("the node is still %v", r.election.role)
		}
	}
}

// TestOwnPromiseCountsOnceDurable checks that a candidate does not count its own promise before it is on disk.
func TestOwnPromiseCountsOnceDurable(t *testing.T) {
	p := &played(t, "cluster nodes=3; elect node=1; resign node=1").c.node(1).r.proposer
	p.election.role, p.prepLSN = Preparing, p.disk.durable+1
	p.grants.reset(p.election.ballot)
	if p.ownPromiseDurable(); p.grants.nodes != 0 {
		t.Errorf("counted %b", p.grants.nodes)
	}
}

// TestAuxiliaryForgetsOnlyWhatMainNodesHold checks that only a vote at the leader's ballot in a chosen slot shows that a
// node holds that slot. An auxiliary drops its votes on that evidence.
func TestAuxiliaryForgetsOnlyWhatMainNodesHold(t *testing.T) {
	for name, alter := range map[string]func(*entry){
		"held":           func(*entry) {},
		"not chosen":     func(e *entry) { e.prefix = false },
		"another ballot": func(e *entry) { e.votes.ballot++ },
	} {
		l := played(t, "cluster nodes=3 aux=(3); elect node=1; propose node=1 values=(a); settle").c.node(1).r.proposer.leading
		s := l.learner.chosen
		l.followers[1].learned = s - 1
		if alter(l.log.get(s)); (l.holds(1) == s) != (name == "held") {
			t.Errorf("%s: node 2 holds %d of %d", name, l.holds(1), s)
		}
	}
}

// TestLaterIncarnationMeansLostVotes checks when a node may simply take on a higher incarnation number of its own. In
// any other case, the number proves that the node has lost votes.
func TestLaterIncarnationMeansLostVotes(t *testing.T) {
	const first = 1 << 32
	for name, c := range map[string]struct {
		own, heard uint64
		alter      func(*Replica)
		adopts     bool
	}{
		"same recovery":          {first, first + 1, func(*Replica) {}, true},
		"later recovery":         {first, 2 * first, func(*Replica) {}, false},
		"never recovered":        {0, 1, func(*Replica) {}, false},
		"collecting replies":     {first, first + 1, func(r *Replica) { r.recovery.startRecovering("test") }, false},
		"joined voter":           {0, first, func(r *Replica) { r.c.Join = true }, false},
		"removed initial member": {0, first, func(r *Replica) { r.members.voters = 6 }, false},
		"joined non-voter":       {0, first, func(r *Replica) { r.c.Join, r.members.voters = true, 6 }, true},
		"recovering non-voter": {0, first, func(r *Replica) {
			r.c.Join, r.members.voters = true, 6
			r.recovery.startRecovering("test")
		}, false},
	} {
		tr := played(t, "cluster nodes=3")
		r := tr.c.node(1).r
		r.incarnations.numbers[r.self] = c.own
		c.alter(r)
		r.recovery.onOwnIncarnation(c.heard, &wire.Message{Kind: wire.KindHealReply, From: 2})
		if adopts := r.incarnations.own() == c.heard; adopts != c.adopts || r.recovery.state.on() == adopts {
			t.Errorf("%s: adopts: %v, recovers: %v", name, adopts, r.recovery.state.on())
		}
	}
}

// TestRecoveryCountsOnlySoundReplies checks the replies that must not end the recovery of lost votes, and that the
// recovery ends only when its record is durable.
func TestRecoveryCountsOnlySoundReplies(t *testing.T) {
	for name, alter := range map[string]func(*wire.Message, *Replica){
		"sound": func(*wire.Message, *Replica) {},
		"best effort": func(m *wire.Message, r *Replica) {
			m.Incarnations = bestEffortStamp(1, r.recovery.state.attempt)
		},
		"the peer has since lost votes": func(m *wire.Message, r *Replica) { r.incarnations.numbers[1] = 1 << 32 },
	} {
		r := played(t, "cluster nodes=3; crash node=1; rot node=1; restart node=1; poll node=1").c.node(1).r
		rc := &r.recovery
		m := wire.Message{Kind: wire.KindHealReply, Group: 1, From: 2, Slot: 1, Parts: 1, First: 1, Last: ^wire.Slot(0),
			Incarnations: r.incarnations.encode(nil, rc.state.attempt)}
		alter(&m, r)
		f := m.Encode(testCluster)
		m = mustDecode(f)
		if rc.onHealReply(&m, 1); r.promises.parts[1].complete != (name == "sound") {
			t.Errorf("%s: accepted: %v", name, r.promises.parts[1].complete)
		}
		f.Release()
		r.promises.parts[1].complete = true
		r.promises.parts[2].complete = true
		rc.tryFinish()
		if rc.checkDurable(); !rc.state.on() {
			t.Error("the node votes before its adopted votes are durable")
		}
	}
}

// TestDivergenceCountsOneSlot checks that a checksum of another slot does not settle a divergence.
func TestDivergenceCountsOneSlot(t *testing.T) {
	tr := played(t, "cluster nodes=3 compares; elect node=1; propose node=1 values=(a,b); settle; run ticks=5")
	r := tr.c.node(1).r
	s := r.learner.chosen
	sum := func(from int, s wire.Slot, flip uint32) {
		r.audit.onSum(&wire.Message{From: r.nodes[from], Slot: s, Round: uint64(r.audit.checksumAt(s) ^ flip)}, from)
	}
	sum(1, s, 1)
	if sum(2, s-1, 0); !r.audit.divergence.on {
		t.Fatal("the checksum of an earlier slot has settled the divergence")
	}
	if r.audit.stateReplaced(s - 1); !r.audit.divergence.on {
		t.Fatal("a snapshot of an earlier slot has settled the divergence")
	}
	if sum(2, s, 0); r.audit.divergence.on {
		t.Error("a majority has not settled the divergence")
	}
}

// TestSalvagePrefersAChosenValue checks that a vote in one directory does not replace the value that another knows to be
// chosen, in either order.
func TestSalvagePrefersAChosenValue(t *testing.T) {
	state := func(value string, chosen bool) *State {
		s, f := NewState(0), testAccept(value)
		wire.SealAccept(f, testCluster, 1, 1, wire.NewBallot(1, 1), 1, 0)
		e := s.log.ensure(1)
		s.log.put(e, f, wire.NewBallot(1, 1))
		e.chosen = chosen
		t.Cleanup(func() { s.log.dropTo(1) })
		return s
	}
	for _, states := range [][]*State{{state("a", true), state("b", false)}, {state("b", false), state("a", true)}} {
		err := Salvage(Config{Nodes: []wire.NodeID{1, 2, 3}}, 1, states, func(_ wire.Slot, kept Salvaged) error {
			if got := payload(kept.Value); got != "a" || !kept.Known {
				t.Errorf("kept %q, known: %v", got, kept.Known)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// voteFor returns a vote and the frame that holds its value.
func voteFor(t *testing.T, value string, s wire.Slot, b wire.Ballot) (wire.Vote, *wire.Buffer) {
	f := testAccept(value)
	t.Cleanup(f.Release)
	wire.SealAccept(f, testCluster, 1, b.Node(), b, s, 0)
	return wire.Vote{Slot: s, Ballot: b, Value: wire.TrustedValue(f)}, f
}

// proposing returns node 1 of mode basic in phase 1 for a value of its own.
func proposing(t *testing.T) (*basic, *run) {
	r := played(t, "cluster nodes=3 mode=basic; run ticks=10; propose node=1 values=(a)").c.node(1).r.mode.(*basic)
	return r, r.runs[0]
}

// TestBasicPhase1 checks that a proposer keeps the highest vote in any order of promises, and does not count the promise
// that it recorded for an earlier ballot.
func TestBasicPhase1(t *testing.T) {
	r, u := proposing(t)
	for _, counter := range []uint32{1, 3, 2} {
		u.see(voteFor(t, "v", u.slot, wire.NewBallot(counter, 2)))
	}
	if u.found.Ballot.Counter() != 3 {
		t.Errorf("kept the vote at %v", u.found.Ballot)
	}
	if r.recorded(ownRecord{slot: u.slot, ballot: u.ballot - 1, promise: true}); u.grants.nodes != 0 {
		t.Error("counted the promise of an earlier ballot")
	}
}

// TestSentValueKeepsItsSlot checks that a value that may still be chosen in its slot is not proposed in a second one.
func TestSentValueKeepsItsSlot(t *testing.T) {
	for name, lose := range map[string]func(*basic, wire.Slot){
		"snapshot": (*basic).skipTo,
		"higher ballot": func(r *basic, s wire.Slot) {
			v, f := voteFor(t, "other", s, wire.NewBallot(9, 2))
			r.log.put(r.log.get(s), f.Retain(), v.Ballot)
			r.overtaken(s, v.Ballot)
		},
	} {
		for _, sent := range []bool{false, true} {
			r, u := proposing(t)
			if sent {
				u.sent = u.ballot
			}
			if lose(r, u.slot); (r.stats.Displaced == 0) != sent {
				t.Errorf("%s, sent: %v: moved %d times", name, sent, r.stats.Displaced)
			}
		}
	}
}

// coordinating returns the coordinator of mode fast, which has offered a value in slot s.
func coordinating(t *testing.T) (r *fast, s wire.Slot, e *entry) {
	r = played(t, "cluster nodes=5 mode=fast; elect node=1; run ticks=5; propose node=1 values=(a)").c.node(1).r.mode.(*fast)
	return r, r.log.last(), r.log.get(r.log.last())
}

// TestCoordinatorNeedsThePossiblyChosenValue checks that a coordinator that lacks the value which a fast quorum may have
// chosen runs phase 1, and counts only the promises of that phase.
func TestCoordinatorNeedsThePossiblyChosenValue(t *testing.T) {
	r, s, e := coordinating(t)
	v := r.votesAt(e, e.ballot)
	v.add(e.tag(), 0)
	for i := 1; i <= 3; i++ {
		v.add(e.tag()+1, i)
	}
	r.recoverByVotes(s, e)
	u := r.recoveryOf(s)
	if u == nil {
		t.Fatal("the coordinator has proposed its own value")
	}
	earlier := u.grants.ballot - 1
	r.recoveryRecorded(s, earlier)
	if r.onRecoveryPromise(&wire.Message{From: 2, Ballot: earlier, Slot: s, First: s, Last: s}, 1); u.grants.nodes != 0 {
		t.Errorf("counted the earlier promises of %b", u.grants.nodes)
	}
	r.recoveryRecorded(s, u.grants.ballot)
	if r.recoveryRecorded(s, u.grants.ballot); u.found.votes != 1 {
		t.Errorf("counted its own vote %d times", u.found.votes)
	}
}

// TestFastCandidateCountsItselfOnceDurable checks that a candidate's own vote is left out while its promise is not in the
// quorum. One vote too many can make two values look possibly chosen.
func TestFastCandidateCountsItselfOnceDurable(t *testing.T) {
	r, s, _ := coordinating(t)
	r.promises.restart()
	for _, durable := range []bool{false, true} {
		if found, _ := r.promises.merge(durable); (r.promises.from+wire.Slot(len(found)) > s) != durable {
			t.Errorf("durable: %v: found %d votes", durable, len(found))
		}
	}
}

// TestChangeWaitsForItsQuorum checks that a change is proposed only when a quorum of the new members has promised and has
// the earlier slots on disk, a joining voter that has lost votes has promised too, and a moved node has answered.
func TestChangeWaitsForItsQuorum(t *testing.T) {
	for name, delay := range map[string]func(*leader){
		"none":                        func(*leader) {},
		"earlier slots not on disk":   func(l *leader) { l.members.configs[0].From = 2 },
		"the joiner has not promised": func(l *leader) { l.change.join, l.incarnations.numbers[2] = 2, 1 },
		"a moved node is silent":      func(l *leader) { l.change.move, l.change.asked = 2, l.round+1 },
		"a read replica joins": func(l *leader) {
			next := &l.change.next
			next.Members, next.ReadReplicas = next.Members[:2], next.Members[2:]
			l.change.join, l.incarnations.numbers[2] = 2, 1
		},
	} {
		l := played(t, "cluster nodes=3; elect node=1; run ticks=5").c.node(1).r.proposer.leading
		l.grants.nodes, l.followers[2].seen = nodeSet(0).with(0).with(1), l.now
		l.change = changing{on: true, next: wire.Membership{Last: 3}, join: -1, move: -1, since: l.now - 1,
			progressed: l.now, round: catchUp{began: l.now, ticks: 10}}
		l.change.next.Members = []wire.Member{{Node: 1, Addr: "a"}, {Node: 2, Addr: "b"}, {Node: 3, Addr: "c"}}
		delay(l)
		if l.driveChange(); (l.change.slot != 0) != (name == "none" || name == "a read replica joins") {
			t.Errorf("%s: proposed in slot %d", name, l.change.slot)
		}
	}
}

// TestLeaderIgnoresOtherPromises checks that a promise counts neither for a leader of another ballot, nor after the
// candidate has given up.
func TestLeaderIgnoresOtherPromises(t *testing.T) {
	tr := played(t, "cluster nodes=3; isolate node=3; elect node=1; run ticks=5; change node=1 remove=2")
	p := &tr.c.node(1).r.proposer
	m := wire.Message{Kind: wire.KindPromise, From: 3, Ballot: p.election.ballot + 1, First: 1, Last: ^wire.Slot(0)}
	if p.onPromise(&m, 2); p.grants.nodes.has(2) {
		t.Error("a promise of another ballot counts toward the change")
	}
	tr.then(t, "resign node=1")
	if m.Ballot = p.election.ballot; p.awaits(&m, 2) {
		t.Error("a follower awaits promises")
	}
}

// TestChosenValueDeposesLeader checks both signs in a Learn that another leader exists. A leader that went on would
// announce its own proposal in that slot as chosen.
func TestChosenValueDeposesLeader(t *testing.T) {
	r := played(t, "cluster nodes=3; elect node=1; propose node=1 values=(a)").c.node(1).r
	s, b := r.log.last(), r.election.ballot
	_, other := voteFor(t, "other", s, b-1)
	for name, c := range map[string]struct {
		m    wire.Message
		want bool
	}{
		"higher ballot": {wire.Message{Slot: s + 1, Ballot: b + 1, Frame: other}, true},
		"another value": {wire.Message{Slot: s, Ballot: b - 1, Frame: other}, true},
		"our value":     {wire.Message{Slot: s, Ballot: b - 1, Frame: r.log.get(s).frame}, false},
	} {
		if got := r.learner.overrules(&c.m); got != c.want {
			t.Errorf("%s: deposed: %v", name, got)
		}
	}
}

// TestOnlyMembersMakeARecoveryQuorum checks that a non-member's reply is not counted.
func TestOnlyMembersMakeARecoveryQuorum(t *testing.T) {
	r := played(t, "cluster nodes=3; crash node=1; rot node=1; restart node=1; poll node=1").c.node(1).r
	r.promises.parts[r.members.contact(wire.Member{Node: 4}, false)].complete = true
	if n := r.recovery.answered(); n != 0 {
		t.Errorf("%d replies count", n)
	}
}

// TestPeerRevealsAChange checks that a node that hears of other members no longer takes the initial ones for current.
func TestPeerRevealsAChange(t *testing.T) {
	ms := &played(t, "cluster nodes=3").c.node(1).r.members
	for _, c := range []wire.Membership{
		{Slot: 5, From: 9, Last: 4, Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}, {Node: 4}}},
		{Slot: 2, From: 6, Last: 3, Members: []wire.Member{{Node: 1}, {Node: 2}, {Node: 3}}}, // an older message
	} {
		if ms.onMembers(&wire.Message{Members: wire.AppendMembership(nil, &c)}); !ms.changed() {
			t.Errorf("unchanged after the members of slot %d", c.Slot)
		}
	}
}

// TestLoadKeepsChosenApartFromVoted checks that a vote neither hides that its slot is chosen, nor marks earlier votes as
// chosen unless a leader of all slots has sent it.
func TestLoadKeepsChosenApartFromVoted(t *testing.T) {
	b := wire.NewBallot(1, 1)
	load := func(records ...wire.Record) *State {
		s := NewState(0)
		t.Cleanup(func() { s.log.dropTo(3) })
		for _, r := range records {
			_, r.Frame = voteFor(t, "v", r.Slot, b)
			if r.Ballot = b; s.Load(&r) != nil {
				t.Fatal("the record is refused")
			}
		}
		return s
	}
	if s := load(wire.Record{Kind: wire.KindLearn, Slot: 2}, wire.Record{Kind: wire.KindAccept, Slot: 2}); !s.log.get(2).chosen {
		t.Error("a vote hides that its slot is chosen")
	}
	vote := wire.Record{Kind: wire.KindAccept, Slot: 1, Scope: wire.ScopeSlot}
	if s := load(vote, wire.Record{Kind: wire.KindAccept, Slot: 2, Chosen: 1, Scope: wire.ScopeSlot}); s.chosen != 0 {
		t.Error("the prefix of another proposer marks our vote as chosen")
	}
}

// TestTornTailWithAuxiliaries cuts the power of a cluster whose main nodes have trimmed their logs. All nodes
// must vote again, although the auxiliary takes no snapshot.
func TestTornTailWithAuxiliaries(t *testing.T) {
	tr := played(t, "cluster nodes=3 aux=(3); elect node=1; propose node=1 values=(a,b); run ticks=10; snap node=1; snap node=2")
	for _, command := range []string{"crash", "torn", "restart"} {
		tr.then(t, command+" node=1;"+command+" node=2;"+command+" node=3")
	}
	for _, nd := range tr.then(t, "run ticks=100").c.nodes {
		if nd.r.recovery.state.on() {
			t.Errorf("node %d is still recovering", nd.id)
		}
	}
}

// TestStartupCheckNeedsFreshReplies checks that a reply to an earlier start, or about an earlier incarnation, does not
// prove that this start has lost nothing.
func TestStartupCheckNeedsFreshReplies(t *testing.T) {
	for name, alter := range map[string]func(*wire.Message, *Replica){
		"fresh":               func(*wire.Message, *Replica) {},
		"earlier start":       func(m *wire.Message, _ *Replica) { m.Round++ },
		"earlier incarnation": func(_ *wire.Message, r *Replica) { r.incarnations.numbers[r.self] = 1 << 32 },
	} {
		r := played(t, "cluster nodes=3; crash node=1; restart node=1 asks").c.node(1).r
		m := wire.Message{From: 2, Round: r.recovery.startup.number}
		alter(&m, r)
		if r.recovery.onSeen(&m, 1); r.peers[1].answered != (name == "fresh") {
			t.Errorf("%s: counted: %v", name, r.peers[1].answered)
		}
	}
}

// TestOutsiderIntroducesOnlyOurCluster checks that a node believes a non-member's list of members only if both are on it.
func TestOutsiderIntroducesOnlyOurCluster(t *testing.T) {
	for _, c := range []struct {
		nodes   string
		members []wire.Member
		want    bool
	}{
		{"3", []wire.Member{{Node: 1}, {Node: 4}}, true},
		{"3", []wire.Member{{Node: 1}, {Node: 2}}, false},
		{"3", []wire.Member{{Node: 2}, {Node: 4}}, false},
		{"1", []wire.Member{{Node: 1}, {Node: 4}}, false}, // the only voter would know of any change
	} {
		r := played(t, "cluster nodes="+c.nodes).c.node(1).r
		m := wire.Message{From: 4, Members: wire.AppendMembership(nil, &wire.Membership{Slot: 5, From: 9, Last: 4, Members: c.members})}
		if got := r.needsIntroduction(&m); got != c.want {
			t.Errorf("%+v: believed: %v", c, got)
		}
	}
}

// TestWindowLimitsProposals checks the limit that keeps a leader within Alpha slots of the chosen prefix.
func TestWindowLimitsProposals(t *testing.T) {
	l := played(t, "cluster nodes=3 window=2; elect node=1; run ticks=5; propose node=1 values=(a,b)").c.node(1).r.proposer.leading
	if l.canPropose(2) || !l.canPropose(3) {
		t.Errorf("%d slots are in flight", l.inFlight())
	}
}

// TestNewNodeTakesNoMembersIndex contacts more nodes than there are indexes. A member whose index was reused would have
// its votes counted for another node.
func TestNewNodeTakesNoMembersIndex(t *testing.T) {
	r := played(t, "cluster nodes=3").c.node(1).r
	for id := wire.NodeID(4); id < 2*wire.NodesMax; id++ {
		if i := r.members.contact(wire.Member{Node: id}, false); i < 3 {
			t.Fatalf("node %d has index %d", id, i)
		}
	}
}

// TestCandidateNeedsWhatAuxiliariesForgot checks that a candidate recovers if it lacks a value that an auxiliary has
// dropped because this node held it.
func TestCandidateNeedsWhatAuxiliariesForgot(t *testing.T) {
	r := played(t, "cluster nodes=3 aux=(3)").c.node(1).r
	r.log.ensure(1)
	if r.recovery.heldHere(1, 3); !r.recovery.state.on() || r.log.get(1).chosen {
		t.Error("a slot without a value passes as held")
	}
}

// withTornTail returns a node that is collecting replies after an unfinished write.
func withTornTail(t *testing.T, options string, id wire.NodeID) *Replica {
	r, _ := requesting(t, options, id, remedy.SawUnfinished)
	return r
}

// giveHealReply gives r a reply that covers all slots and has the sender, votes and trimmed slot of m. It reports
// whether r then holds a complete reply from that sender.
func giveHealReply(r *Replica, m wire.Message, bestEffort bool) bool {
	m.Kind, m.Group, m.Slot, m.Parts, m.First, m.Last = wire.KindHealReply, 1, 1, 1, 1, ^wire.Slot(0)
	m.Incarnations = r.incarnations.encode(nil, r.recovery.state.attempt)
	if bestEffort {
		m.Incarnations = bestEffortStamp(r.c.Self, r.recovery.state.attempt)
	}
	f := m.Encode(testCluster)
	defer f.Release()
	m = mustDecode(f)
	r.recovery.onHealReply(&m, r.index(m.From))
	return r.promises.parts[r.index(m.From)].complete
}

// TestRecoveryAdoptsPossiblyChosenVotes checks which votes a node of mode fast adopts. Leaving out one that may be
// chosen loses it, and adopting any other can make a second value look possibly chosen.
func TestRecoveryAdoptsPossiblyChosenVotes(t *testing.T) {
	for name, c := range map[string]struct {
		counter   uint32
		lastVoter wire.NodeID
		want      bool
	}{"one fast vote": {2, 2, false}, "two fast votes": {2, 3, true}, "one classic vote": {3, 2, true}} {
		r := withTornTail(t, "nodes=5 mode=fast", 1)
		v, _ := voteFor(t, "v", 1, wire.NewBallot(c.counter, 1))
		for from := wire.NodeID(2); from <= 4; from++ {
			m := wire.Message{From: from}
			if from <= c.lastVoter {
				m.Votes = wire.AppendVote(nil, v)
			}
			giveHealReply(r, m, false)
		}
		if adopted := r.acceptor.lastVoted() == 1; adopted != c.want || r.recovery.state.lsn == 0 {
			t.Errorf("%s: adopted: %v, last record: %d", name, adopted, r.recovery.state.lsn)
		}
	}
}

// TestLateHealRepliesChangeNothing checks that a late reply neither discards a complete one, nor counts once the node
// has stopped collecting. A second quorum would make it adopt votes again.
func TestLateHealRepliesChangeNothing(t *testing.T) {
	for _, bestEffort := range []bool{false, true} {
		r := withTornTail(t, "nodes=3", 1)
		giveHealReply(r, wire.Message{From: 2}, bestEffort)
		if !giveHealReply(r, wire.Message{From: 2, Trimmed: 5}, bestEffort) {
			t.Errorf("best effort: %v: the complete reply is discarded", bestEffort)
		}
		giveHealReply(r, wire.Message{From: 3}, bestEffort)
		if giveHealReply(r, wire.Message{From: 2}, bestEffort) {
			t.Errorf("best effort: %v: a reply counts after the votes were adopted", bestEffort)
		}
		if r.recovery.state = (recoveryState{}); giveHealReply(r, wire.Message{From: 2}, false) {
			t.Error("a reply counts after the recovery")
		}
	}
}

// TestHealReplyWithTrimmedSlots checks that a reply that leaves out trimmed slots, and so may hide lost votes, is taken
// only as a best-effort reply to or from an auxiliary.
func TestHealReplyWithTrimmedSlots(t *testing.T) {
	for _, c := range []struct {
		self, from       wire.NodeID
		bestEffort, want bool
	}{{1, 3, true, true}, {3, 1, true, true}, {1, 2, true, false}, {1, 3, false, false}} {
		r := withTornTail(t, "nodes=3 aux=(3)", c.self)
		if got := giveHealReply(r, wire.Message{From: c.from, Trimmed: 5}, c.bestEffort); got != c.want {
			t.Errorf("%+v: taken: %v", c, got)
		}
	}
}

// healReplyTo gives r the recovery request m, and returns the kind of its reply: "ordinary", "best effort" or "none".
func healReplyTo(r *Replica, m *wire.Message) string {
	m.Kind, m.Group = wire.KindHealRequest, 1
	r.Step(m)
	kind := "none"
	release(drainSeeing(r, func(reply *wire.Message) {
		if reply.Kind == wire.KindHealReply {
			if kind = "ordinary"; isBestEffort(reply) {
				kind = "best effort"
			}
		}
	}))
	return kind
}

// TestHealRequestForTrimmedSlots checks that a reply without the trimmed slots never counts toward a recovery quorum,
// and is sent only where no snapshot can be: to or from an auxiliary.
func TestHealRequestForTrimmedSlots(t *testing.T) {
	for _, c := range []struct {
		self, from wire.NodeID
		slot       wire.Slot
		bestEffort bool
		want       string
	}{
		{1, 3, 5, true, "best effort"}, {3, 1, 5, true, "best effort"}, {1, 3, 6, true, "ordinary"},
		{1, 2, 5, true, "none"}, {1, 3, 5, false, "none"}, {1, 9, 5, true, "none"},
	} {
		r := played(t, "cluster nodes=3 aux=(3)").c.node(c.self).r
		r.learner.trimmed = 5
		m := wire.Message{From: c.from, Slot: c.slot,
			Incarnations: wire.AppendIncarnation(nil, wire.Incarnation{Node: c.from, Number: 1 << 32})}
		if c.bestEffort {
			m.Incarnations = bestEffortStamp(c.from, 1<<32)
		}
		if got := healReplyTo(r, &m); got != c.want || r.recovery.skipsTrimmed(&m) != (got == "best effort") {
			t.Errorf("%+v: reply: %s, skips trimmed slots: %v", c, got, r.recovery.skipsTrimmed(&m))
		}
	}
}

// TestTornTailNeedsNoVotingPeer checks two cases in which a node with an unfinished write could wait forever: a peer is
// in a divergence check, or the node itself is no voter.
func TestTornTailNeedsNoVotingPeer(t *testing.T) {
	r := played(t, "cluster nodes=3").c.node(1).r
	r.audit.beginDivergenceCheck(1, 7)
	if got := healReplyTo(r, &wire.Message{From: 2, Slot: 1, Incarnations: bestEffortStamp(2, 1<<32)}); got != "best effort" {
		t.Errorf("reply during a divergence check: %s", got)
	}
	r = withTornTail(t, "nodes=3", 1)
	if r.members.voters = r.members.voters.without(r.self); !r.recovery.waitedEnough() {
		t.Error("a non-voter waits for replies")
	}
}

// TestOnlyARequestCanFindItsCounterTaken checks that any other news of a higher incarnation is believed. Otherwise the
// votes that the node has lost would still count.
func TestOnlyARequestCanFindItsCounterTaken(t *testing.T) {
	for _, c := range []struct {
		kind     wire.Kind
		from     wire.NodeID
		known    uint64
		believed bool
	}{
		{wire.KindHealRequest, 2, 1 << 32, false}, {wire.KindHealRequest, 2, 0, true},
		{wire.KindHealRequest, 3, 1 << 32, true}, {wire.KindPromise, 2, 1 << 32, true},
	} {
		r := played(t, "cluster nodes=3").c.node(1).r
		r.incarnations.numbers[1] = c.known
		r.recovery.noteIncarnations(&wire.Message{Kind: c.kind, From: c.from,
			Incarnations: wire.AppendIncarnation(nil, wire.Incarnation{Node: 2, Number: c.known + 1})})
		if (r.incarnations.numbers[1] != c.known) != c.believed {
			t.Errorf("%+v: node 2 has incarnation %x", c, r.incarnations.numbers[1])
		}
	}
}

// TestMergeKeepsWhatOnlyWeKnow checks what phase 1 takes from our own log while our promise does not count: every vote
// in mode multi, and a chosen value in mode fast. Another value could otherwise be proposed over it.
func TestMergeKeepsWhatOnlyWeKnow(t *testing.T) {
	f, _, e := coordinating(t)
	e.chosen = true
	for _, r := range []*Replica{f.Replica, played(t, "cluster nodes=3; elect node=1; propose node=1 values=(a)").c.node(1).r} {
		r.promises.restart()
		if found, _ := r.promises.merge(false); r.promises.from+wire.Slot(len(found)) <= r.log.last() {
			t.Errorf("%v: found %d votes", r.c.Mode, len(found))
		}
	}
}

// TestDisplacedValueKeepsThePromise checks that a value that lost its slot is not offered again at a fast ballot that
// has just ended. The node would vote below its own promise.
func TestDisplacedValueKeepsThePromise(t *testing.T) {
	r, s, _ := coordinating(t)
	next := wire.NewBallot(r.offering.Counter()+2*wire.NodesMax, 1)
	r.open.ballot, r.acceptor.promised = next, next
	if r.displace(offer{slot: s, frame: r.offers[0].frame.Retain()}); r.log.last() != s {
		t.Errorf("voted in slot %d", r.log.last())
	}
}

// TestFastReadTakesOnlyItsOwnReplies checks that neither a reply to another node's read counts, which may predate our
// read, nor a slot out of reach, after which this node could not propose.
func TestFastReadTakesOnlyItsOwnReplies(t *testing.T) {
	for _, c := range []struct {
		reader wire.NodeID
		ahead  wire.Slot
		want   bool
	}{{1, 5, true}, {3, 5, false}, {1, wire.SlotsAheadMax + 1, false}} {
		r, _, _ := coordinating(t)
		m := wire.Message{Kind: wire.KindHeartbeatAck, From: 2, Ballot: wire.NewBallot(0, c.reader), Slot: r.learner.chosen + c.ahead}
		if r.step(&m, 1); (r.used == m.Slot) != c.want {
			t.Errorf("%+v: the last used slot is %d", c, r.used)
		}
	}
}

// TestDivergenceNeedsAMajorityOfMembers checks that a non-member's checksum does not let a node vote again, and that a
// node stops as soon as no checksum can have a majority.
func TestDivergenceNeedsAMajorityOfMembers(t *testing.T) {
	const own = 7
	for _, c := range []struct {
		nodes string
		told  []uint32 // by node index; the non-member comes after the members
		stops bool
	}{{"3", []uint32{0, 8, 0, own}, false}, {"3", []uint32{0, 8, 9}, true}, {"5", []uint32{0, 8, 9, 10}, true}} {
		r := played(t, "cluster nodes="+c.nodes).c.node(1).r
		r.members.contact(wire.Member{Node: 9}, false)
		r.audit.beginDivergenceCheck(1, own)
		copy(r.audit.divergence.told, c.told)
		func() {
			defer func() {
				if _, stops := recover().(*DivergenceError); stops != c.stops || !r.audit.divergence.on {
					t.Errorf("%+v: stops: %v, votes again: %v", c, stops, !r.audit.divergence.on)
				}
			}()
			r.audit.countChecksums()
		}()
	}
}

// TestOnlyTheChangeInForceCompletes checks that a leader reports no change as complete while another is pending, and
// does not forget a change from another slot.
func TestOnlyTheChangeInForceCompletes(t *testing.T) {
	l := played(t, "cluster nodes=3; elect node=1; run ticks=5").c.node(1).r.proposer.leading
	l.inherited, l.change = false, changing{on: true, slot: 7, join: -1, move: -1}
	l.members.propose(*l.members.current())
	if l.checkInherited(); l.inherited {
		t.Error("complete although a change is proposed")
	}
	l.members.dropProposed()
	if l.checkInherited(); !l.inherited || !l.change.on {
		t.Errorf("complete: %v, the other change goes on: %v", l.inherited, l.change.on)
	}
}

// TestMembersSurviveWhatChangesNothing checks that a node keeps its members after a chosen change from another base,
// and that a joined node, whose settings name no initial members, takes them from a snapshot.
func TestMembersSurviveWhatChangesNothing(t *testing.T) {
	ms := &played(t, "cluster nodes=3").c.node(1).r.members
	f := wire.NewMembersAccept(&wire.Membership{Base: 4, Last: 3, Members: []wire.Member{{Node: 1, Addr: "a"}}})
	defer f.Release()
	wire.SealAccept(f, testCluster, 1, 1, wire.NewBallot(1, 1), 10, 0)
	ms.learn(10, wire.TrustedValue(f))
	joined := Config{Join: true, Self: 4, Nodes: []wire.NodeID{1, 4}}
	if h := joined.Own(ms.chosen()); len(h) != 1 || len(h[0].Members) != 3 {
		t.Errorf("%+v", h)
	}
}

// TestOutsiderIsHeardOnlyToEndItsTerm sends near misses of the messages that a non-member may send. Any of them could
// let it act as a leader or change whom this node hears.
func TestOutsiderIsHeardOnlyToEndItsTerm(t *testing.T) {
	members := wire.Membership{Slot: 900, From: 902, Last: 9, Members: []wire.Member{{Node: 1}, {Node: 4}}}
	for name, m := range map[string]wire.Message{
		"a removed node's members": {Kind: wire.KindMembers, From: 4, Members: wire.AppendMembership(nil, &members)},
		"another node's ballot":    {Kind: wire.KindHeartbeat, From: 4, Ballot: wire.NewBallot(1, 2)},
		"removed and unknown":      {Kind: wire.KindHeartbeat, From: 5, Ballot: wire.NewBallot(1, 5)},
		"never a member":           {Kind: wire.KindHeartbeat, From: 8, Ballot: wire.NewBallot(1, 8)},
	} {
		r := played(t, "cluster nodes=3").c.node(1).r
		r.members.current().Slot, r.members.current().Last = 1, 5 // nodes 4 and 5 were removed
		r.members.contact(wire.Member{Node: 4}, false)
		r.members.contact(wire.Member{Node: 8}, false)
		r.acceptor.promised, m.Group = wire.NewBallot(2, 2), 1
		if r.Step(&m); r.count.ignored != 1 {
			t.Errorf("%s: not ignored", name)
		}
	}
}

// TestValidateKnowsOfFormerMembers checks that a ballot of an unknown node is valid once the members may have changed,
// or a value that a former member had chosen could not be learned. A scope of another mode is never valid.
func TestValidateKnowsOfFormerMembers(t *testing.T) {
	for _, c := range []struct{ met, others bool }{{false, false}, {true, false}, {false, true}} {
		r := played(t, "cluster nodes=3").c.node(1).r
		r.members.met, r.members.others = c.met, c.others
		if got := r.validate(&wire.Message{Kind: wire.KindLearn, From: 2, Slot: 1, Ballot: wire.NewBallot(1, 9)}); got != (c.met || c.others) {
			t.Errorf("%+v: valid: %v", c, got)
		}
		if r.validate(&wire.Message{Kind: wire.KindPrepare, From: 2, Slot: 1, Ballot: wire.NewBallot(1, 2), Scope: wire.ScopeSlot}) {
			t.Error("mode multi takes a Prepare for one slot")
		}
	}
}

// TestOnlyAuxiliariesForget checks that a trim record does not make a main node skip slots that its snapshot lacks, and
// that an older record does not make an auxiliary claim slots that it has dropped.
func TestOnlyAuxiliariesForget(t *testing.T) {
	for want, s := range map[wire.Slot]*State{0: NewState(0), 5: NewAuxiliaryState()} {
		s.forget(5)
		if s.forget(3); s.snapshot != want || s.chosen != want {
			t.Errorf("starts after slot %d with %d chosen, want %d", s.snapshot, s.chosen, want)
		}
	}
}

// TestRetainedSlotsHaveNoGap checks that a slot below the snapshot is not served as chosen if the log has no value for it.
func TestRetainedSlotsHaveNoGap(t *testing.T) {
	s := NewState(3)
	defer s.log.dropTo(3)
	s.Retain(ModeBasic)
	s.recorded, s.checksum = 3, 1
	for _, slot := range []wire.Slot{1, 3} {
		v, f := voteFor(t, "v", slot, wire.NewBallot(1, 1))
		s.loadOlder(&wire.Record{Kind: wire.KindAccept, Slot: slot, Ballot: v.Ballot, Frame: f})
	}
	if trimmed := s.retain(); trimmed != 2 {
		t.Errorf("the log starts after slot %d", trimmed)
	}
}

// TestOfferAtANewBallotGetsAVote checks that a vote at an earlier fast ballot does not pass for one at the new ballot.
// The node would acknowledge a vote that it has not recorded.
func TestOfferAtANewBallotGetsAVote(t *testing.T) {
	for _, sameValue := range []bool{false, true} {
		r, s, e := coordinating(t)
		v, f := voteFor(t, "other", s, wire.NewBallot(e.ballot.Counter()+2*wire.NodesMax, 1))
		if sameValue {
			f = e.frame
		}
		m := wire.Message{From: 2, Ballot: v.Ballot, Slot: s, Scope: wire.ScopeAny, Value: wire.TrustedValue(f), Frame: f}
		if r.onOffer(&m, 1, e); e.ballot != m.Ballot {
			t.Errorf("same value: %v: the vote is at %v", sameValue, e.ballot)
		}
	}
}

// TestCollisionAfterAHigherBallot checks that a coordinator that has counted a vote at a higher ballot survives a
// collision at its own, and keeps no value for it.
func TestCollisionAfterAHigherBallot(t *testing.T) {
	r, s, e := coordinating(t)
	votes := r.votesAt(e, wire.NewBallot(e.ballot.Counter()+2, 2))
	v, f := voteFor(t, "other", s, e.ballot)
	if r.collided(&wire.Message{Ballot: v.Ballot, Slot: s, Value: v.Value, Frame: f}, e); len(votes.kept) != 0 {
		t.Error("the value is kept at the wrong ballot")
	}
}

// TestOnlyALeadersOpenProposalConflicts checks that a chosen value may differ from a follower's vote, or be for a slot
// that the leader has not reached. learner.store stops the node on a conflict.
func TestOnlyALeadersOpenProposalConflicts(t *testing.T) {
	r := played(t, "cluster nodes=3; elect node=1; propose node=1 values=(a)").c.node(1).r
	_, other := voteFor(t, "other", r.log.last(), r.election.ballot)
	if r.learner.proposedOther(nil, other) || r.learner.proposedOther(r.log.get(r.learner.chosen), other) {
		t.Error("a slot without an open proposal conflicts")
	}
	if r.election.role = Follower; r.learner.proposedOther(r.log.get(r.log.last()), other) {
		t.Error("a follower's vote conflicts")
	}
}

// TestAuxiliaryLoadsADistantVote checks that an auxiliary can restart after it was first asked to vote in a late slot.
func TestAuxiliaryLoadsADistantVote(t *testing.T) {
	v, f := voteFor(t, "v", 3*wire.SlotsAheadMax, wire.NewBallot(1, 1))
	s := NewAuxiliaryState()
	defer s.Close()
	if err := s.Load(&wire.Record{Kind: wire.KindAccept, Slot: v.Slot, Ballot: v.Ballot, Frame: f}); err != nil {
		t.Error(err)
	}
}

// TestNoEntryAndNoBallot checks two rare states that must not crash a node: a vote in a slot that its log does not
// hold, and an election after the last ballot.
func TestNoEntryAndNoBallot(t *testing.T) {
	r := played(t, "cluster nodes=3").c.node(1).r
	if r.acceptor.hasCounted(1, wire.NewBallot(1, 2)) {
		t.Error("a vote is counted in a slot without an entry")
	}
	r.ballots.counter = ^uint32(0)
	if r.proposer.startPreVote(); r.election.role != Follower {
		t.Errorf("the node is %v without a ballot", r.election.role)
	}
}

// TestCounterOfNextAttempt checks how a recovering node answers a report of an incarnation that it has forgotten. It must
// exceed the number of a vouch, under which it may have voted although no quorum has recorded that number.
func TestCounterOfNextAttempt(t *testing.T) {
	for _, c := range []struct {
		kind        wire.Kind
		heard, want uint64
	}{
		{wire.KindHealReply, 5 << 32, 6},
		{wire.KindHeartbeat, 5 << 32, 5},
		{wire.KindHeartbeat, vouchJump, vouchJump>>32 + 1},
	} {
		rc := &played(t, "cluster nodes=3; crash node=1; rot node=1; restart node=1; poll node=1").c.node(1).r.recovery
		if rc.onOwnIncarnation(c.heard, &wire.Message{Kind: c.kind, From: 2}); rc.state.attempt>>32 != c.want {
			t.Errorf("after counter %d in a %v: counter %d, want %d", c.heard>>32, c.kind, rc.state.attempt>>32, c.want)
		}
	}
}
