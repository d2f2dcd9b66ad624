package members

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/wire"
)

// TestMembersText checks the text output of the members command. A configuration that is chosen but not yet in effect
// must be marked as such, and a joining node that does not know the members must not be shown as an empty cluster.
func TestMembersText(t *testing.T) {
	t.Parallel()
	initial := engine.Membership{From: 1, Members: map[wire.NodeID]string{1: "a:1", 2: "b:22"}}
	after := engine.Membership{Slot: 9, From: 1033, Members: map[wire.NodeID]string{2: "b:22", 10: "c:3"}}
	for want, m := range map[string]Answer{
		"remove 1: done\n2 members, in effect, since bootstrap\n  node 1  a:1\n  node 2  b:22  leader\n2 members, chosen, not in effect yet, for slots from 1033 on, chosen in slot 9\n" +
			"  node 2   b:22  leader\n  node 10  c:3\n": {Change: "remove 1", Node: 2, Leader: 2,
			Configurations: []engine.Membership{initial, after}},
		"no leader was found; this is node 7's view\nthe node is joining and does not know the members yet\n": {Node: 7,
			Configurations: []engine.Membership{{From: 1}}},
		"no leader was found; this is node 2's view\n2 members, in effect, for slots from 1033 on, chosen in slot 9\n  node 2   b:22\n  node 10  c:3\n": {
			Node: 2, Configurations: []engine.Membership{after}},
	} {
		var b strings.Builder
		if err := m.Text(&b); err != nil || b.String() != want {
			t.Errorf("%v\n%s\nwant\n%s", err, b.String(), want)
		}
	}
}
