package own

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// TestStateAcrossRestart checks that a change is a violation only where equal states must have equal digests, and that
// the audit says so if it cannot tell.
func TestStateAcrossRestart(t *testing.T) {
	type digest = adminapi.Digest
	state := func(d digest) [][]replicaState {
		d.Slot = 9
		return [][]replicaState{{{Digest: d}}}
	}
	for _, c := range []struct {
		before, after     digest
		diverged, unknown bool
	}{
		{digest{Content: "a"}, digest{Content: "a"}, false, false},
		{digest{Content: "a"}, digest{Content: "b"}, false, true},
		{digest{Content: "a", Exact: true}, digest{Content: "b", Exact: true}, true, false},
		{digest{Content: "a", Hash: "h", Results: "r"}, digest{Content: "b", Hash: "h", Results: "r"}, false, false},
		{digest{Hash: "a"}, digest{Hash: "b"}, true, false},
		{digest{Results: "a"}, digest{Results: "b"}, true, false},
		{digest{Results: "a"}, digest{Results: "a"}, false, true},
	} {
		diverged, why := judgeStates(state(c.before), state(c.after))
		if (diverged != nil) != c.diverged || strings.HasPrefix(why, survivedState) != c.unknown {
			t.Errorf("%+v: %q, %q", c, diverged, why)
		}
	}
}
