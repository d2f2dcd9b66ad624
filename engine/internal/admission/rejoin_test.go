package admission

import (
	"testing"

	"github.com/paxbench/paxbench/engine/internal/replica"
	"github.com/paxbench/paxbench/wire"
)

// TestInvitationIntoOneGroup lets an emptied voter of group 1 ask about group 2. It would vote without its earlier votes if
// it were invited by a member that lags, into a group that has had it, or with an answer to an earlier process.
func TestInvitationIntoOneGroup(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(joiner, member *fixture)
		invited bool
	}{
		"never added": {func(_, _ *fixture) {}, true},
		"voter":       {func(_, m *fixture) { m.h.members = membersOf(1, 2, 4) }, false},
		"proposed":    {func(_, m *fixture) { m.h.members.Voters = []wire.NodeID{1, 2, 4} }, false},
		"removed":     {func(_, m *fixture) { m.h.members.Newest().Last = 4 }, false},
		"no quorum":   {func(_, m *fixture) { m.h.cutOff = true }, false},
		"no member":   {func(_, m *fixture) { m.h.members = membersOf(2) }, false},
		"restarted":   {func(j, _ *fixture) { j.c.RunID++ }, false},
		"added, as the barrier shows": {func(_, m *fixture) {
			m.h.beforeBarrier = func() { m.h.members = membersOf(1, 2, 4) }
		}, false},
	} {
		joiner := newFixture(t, 2, Config{Node: 4, RunID: 7, Join: true})
		member := newFixture(t, 2, Config{RunID: 1})
		joiner.g.members = membersOf(1, 4)
		joiner.h.members = replica.Members{Configs: make([]wire.Membership, 1)}
		member.g.members = membersOf(1, 4)
		joiner.Voted()
		joiner.StartRecovery("its directory is empty")
		joiner.askForGroups()
		joiner.expectKinds(wire.KindInviteCheck)
		c.change(joiner, member)
		joiner.deliver(member)
		member.deliver(joiner)
		if joiner.h.neverMember != c.invited || joiner.g.neverMember {
			t.Errorf("%s: invited into group 1: %v, into group 2: %v", name, joiner.g.neverMember, joiner.h.neverMember)
		}
	}
}
