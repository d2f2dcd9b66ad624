package admission

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/internal/feature"
	"github.com/paxbench/paxbench/wire"
)

// TestWhenAnUpgradeIsComplete checks when a node stops trying to raise the level. Giving up early would leave the cluster at
// the last release's level.
func TestWhenAnUpgradeIsComplete(t *testing.T) {
	for name, x := range map[string]struct {
		size                 int
		unready, empty, ends bool
	}{
		"complete":      {size: 1, ends: true},
		"peers not met": {size: 3},
		"not ready":     {size: 1, unready: true},
		"has not voted": {size: 1, empty: true},
	} {
		f := newFixture(t, x.size, Config{RunID: 1, Descriptor: atLevel(identity.Level)})
		if !x.empty {
			f.Voted()
		}
		if x.unready {
			f.unready = io.EOF
		}
		if ends := f.raiseLevels(); ends != x.ends {
			t.Errorf("%s: ends: %v", name, ends)
		}
	}
}

// TestExchangeNeedsEvidence checks that a node that is not ready keeps its level, because it may not know of a member with
// an older build, and that the log gets no newer entries until every member has stored the level.
func TestExchangeNeedsEvidence(t *testing.T) {
	f, peer := newFixture(t, 2, Config{}), newFixture(t, 2, Config{Node: 2})
	round := func(stored, allowed int) {
		t.Helper()
		f.run(levelInterval)
		f.deliver(peer)
		peer.deliver(f)
		if got := f.LevelsAbove(identity.Levels{}).Level; f.Levels().Level != stored || got != allowed {
			t.Errorf("level %d is stored and %d allowed, want %d and %d", f.Levels().Level, got, stored, allowed)
		}
	}
	f.unready = io.EOF
	round(feature.Lowest, feature.Lowest)
	round(feature.Lowest, feature.Lowest)
	f.unready = nil
	round(feature.Lowest, feature.Lowest) // the read barrier
	round(identity.Level, feature.Lowest)
	peer.run(levelInterval)
	round(identity.Level, identity.Level)
}

// TestRiseWaitsForTheMembers lets a ready node miss the addition of a member to one group. If the node raised the level
// on what it knows, it would lock that member out.
func TestRiseWaitsForTheMembers(t *testing.T) {
	for _, x := range []struct {
		runID uint64
		group wire.GroupID
	}{{0, 1}, {1, 1}, {0, 2}, {1, 2}} {
		f := newFixture(t, 1, Config{RunID: x.runID})
		g := f.groups[x.group-1].Group.(*fakeGroup)
		f.Voted()
		check := func(when string, want int) {
			t.Helper()
			if f.run(time.Second); f.Levels().Level != want {
				t.Errorf("%+v: level %d %s", x, f.Levels().Level, when)
			}
		}
		setMembers := func(ids ...wire.NodeID) {
			g.members = membersOf(ids...)
			f.MembersChanged(nil, &g.members)
		}
		g.cutOff = true
		check("without a barrier", feature.Lowest)
		g.cutOff = false
		f.raiseLevels()
		setMembers(1, 2)
		check("after the barrier has brought a member", feature.Lowest)
		setMembers(1)
		check("after that member's removal", identity.Level)
	}
}

// TestMalformedDescriptor checks that a frame that does not decode is not taken for a peer's answer.
func TestMalformedDescriptor(t *testing.T) {
	f := newFixture(t, 2, Config{})
	for _, malformed := range []bool{true, false} {
		f.passes(wire.Message{Kind: wire.KindSnapChunk, From: 2, Total: 1, Data: []byte("x")}, malformed)
		if ok := f.exchange.Answered(2); ok == malformed {
			t.Errorf("malformed: %v, taken: %v", malformed, ok)
		}
	}
}

// TestStepSlowsDown checks that Step keeps proposing a version until every group has it, and only then lets an idle node
// sleep. An idle group would otherwise never get the version. A slow group gets one proposal at a time.
func TestStepSlowsDown(t *testing.T) {
	f := newFixture(t, 1, Config{RunID: 1, Descriptor: &identity.Agreement{Version: 2}})
	f.Voted()
	f.LearnedUUID(wire.FoundingMin, true)
	f.g.leader = 1
	f.run(5 * time.Second)
	f.g.endProposal()
	f.run(5 * time.Second)
	f.g.endProposal()
	if f.g.proposed != 2 || f.h.proposed != 0 {
		t.Errorf("%d proposals as the leader, and %d as a follower", f.g.proposed, f.h.proposed)
	}
	f.g.version = 2
	f.h.version = 2
	if steps := f.run(time.Minute); steps > 45 || f.g.proposed != 2 {
		t.Errorf("%d steps in an idle minute, and %d proposals in all", steps, f.g.proposed)
	}
}

// TestWaitIsExplainedOnce checks that a node that is kept out of its cluster says why in its own log, once, and that a
// normal start logs nothing.
func TestWaitIsExplainedOnce(t *testing.T) {
	for want, c := range map[string]Config{
		"waiting to be added":     {RunID: 1, Bootstrap: true, Join: true},
		"waiting for nodes [2 3]": {RunID: 1, Bootstrap: true, Unattended: true},
		"":                        {RunID: 1},
	} {
		f := newFixture(t, 3, c)
		f.run(time.Second)
		if f.log.Len() > 0 {
			t.Errorf("after a second: %s", &f.log)
		}
		f.run(5 * time.Minute)
		if got := f.log.String(); strings.Count(got, "\n") != min(len(want), 1) || !strings.Contains(got, want) {
			t.Errorf("want %q once, got:\n%s", want, got)
		}
	}
}

// TestForeignNodeHoldsNoUpgrade lets a node of another cluster claim the ID of a member that stays connected. If that erased
// the member's support, the level would not rise before the member's next handshake.
func TestForeignNodeHoldsNoUpgrade(t *testing.T) {
	f, peer := newFixture(t, 2, Config{RunID: 1}), newFixture(t, 2, Config{Node: 2, RunID: 2})
	for _, node := range []*fixture{f, peer} {
		node.Voted()
		node.LearnedUUID(wire.FoundingMin, true)
	}
	s := peer.IdentityFor(1, f.IdentityFor(2, transport.Standing{}))
	f.must(f.Check(2, s))
	s.Founding++
	if f.Check(2, s) == nil {
		t.Fatal("the foreign node is admitted")
	}
	f.run(time.Second)
	if f.Levels().Level != identity.Level {
		t.Errorf("the cluster stays at %+v", f.Levels())
	}
}
