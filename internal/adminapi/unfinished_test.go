package adminapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestUnfinishedChanges checks that each change is told from its opposite, which leaves the same members behind, and that no
// group would refuse the change that is named.
func TestUnfinishedChanges(t *testing.T) {
	// A word describes a group, and its letters nodes 2 and 3: voter, moved voter, replica, removed (x) or never added.
	for groups, want := range map[string]string{
		"vr vr":    "[]",
		"v- --":    "[{add 2=a 1 0}]",
		"v- x-":    "[{remove 2 1 0}]",
		"x- v- v-": "[{remove 2 2 0}]",
		"-- v-":    "[{add 2=a 1 0}]",
		"r- -- --": "[{add 2=a replica 2 0}]",
		"v- r-":    "[{promote 2 1 0}]",
		"m- v-":    "[{move 2=b 1 0}]",
		"v- r- --": "[{add 2=a replica 1 3}]",
		"m- v- --": "[{add 2=b 1 3}]",
		"vv x- v-": "[{remove 2 2 0} {add 3=a 2 0}]",
	} {
		var configs []wire.Membership
		for word := range strings.FieldsSeq(groups) {
			m := wire.Membership{Slot: 1, Last: 3, Members: []wire.Member{{Node: 1, Addr: "first"}}}
			for i, role := range word {
				id := wire.NodeID(i + 2)
				switch role {
				case 'v':
					m.Members = append(m.Members, wire.Member{Node: id, Addr: "a"})
				case 'm':
					m.Members = append(m.Members, wire.Member{Node: id, Addr: "b"})
				case 'r':
					m.ReadReplicas = append(m.ReadReplicas, wire.Member{Node: id, Addr: "a"})
				case '-':
					m.Unused = append(m.Unused, wire.IDRange{First: id, Last: id})
				}
			}
			configs = append(configs, m)
		}
		if got := fmt.Sprint(UnfinishedChanges(configs)); got != want {
			t.Errorf("%s: %s, want %s", groups, got, want)
		}
	}
}
