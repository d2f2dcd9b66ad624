package adminapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// A backup copies only the nodes that Agree calls sound. A minority or a read replica must never decide that.
func TestAgree(t *testing.T) {
	// Each word is a node's running hash and content. "-" is missing, and "~" marks content that may differ by chance.
	// Nodes 1 to 3 are the voters.
	for digests, want := range map[string]string{
		"ax ax ax":       "{[1 2 3] true [] []}",
		"ax ay ax":       "{[1 3] true [2] []}",
		"ax bx ax":       "{[1 3] true [2] []}",
		"ax ax a-":       "{[1 2] true [] []}",
		"a- bx ax":       "{[1 3] false [2] []}",
		"ax ay --":       "{[] false [] [[1] [2]]}",
		"a- b- --":       "{[] false [] [[1] [2]]}",
		"ax -- --":       "{[] false [] []}",
		"ax ax ay ay ay": "{[1 2] true [3 4 5] []}",
		"ax ay -- ay":    "{[] false [] [[2 4] [1]]}",
		"ax~ ay~ az~":    "{[1 2 3] false [] []}",
		"ax~ ay~ ax~":    "{[1 3] true [2] []}",
	} {
		all := map[wire.NodeID]Digest{}
		for i, w := range strings.Fields(digests) {
			all[wire.NodeID(i+1)] = Digest{Hash: strings.Trim(w[:1], "-"), Content: strings.Trim(w[1:2], "-"), Exact: len(w) == 2}
		}
		if got := fmt.Sprint(Agree(all, map[wire.NodeID]bool{1: true, 2: true, 3: true})); got != want {
			t.Errorf("%s: got %s, want %s", digests, got, want)
		}
	}
}
