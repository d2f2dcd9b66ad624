package admission

import (
	"testing"

	"github.com/paxbench/paxbench/internal/adminapi/health"
	"github.com/paxbench/paxbench/wire"
)

// Only the smaller side of a divergence may give up its last snapshot. Otherwise a rollback keeps a canary's damage, or a
// new build replays the log of a correct node.
func TestStateSeemsWrong(t *testing.T) {
	// Each letter is a node's state at slot 2, starting with this node's. All were equal at slot 1, and "-" is down since.
	for states, want := range map[string]bool{
		"aaa": false, "abb": true, "aab": false, "abc": false, "ab": false, "ab-": false,
		"aabbb": true, "abb--": true, "abbbc": true, "aaabb": false, "aabb-": false,
	} {
		h := hashes{matched: true, samples: map[wire.NodeID][]health.Sample{}, differs: map[wire.NodeID]wire.Slot{}}
		for i, state := range []byte(states) {
			id := wire.NodeID(i + 1)
			h.samples[id] = []health.Sample{{Slot: 1}}
			if state == '-' {
				continue
			}
			h.samples[id] = append(h.samples[id], health.Sample{Slot: 2, Hash: uint64(state)})
			if state != states[0] {
				h.differs[id] = 2
			}
		}
		if got := h.seemsWrong(1); got != want {
			t.Errorf("%s: got %v", states, got)
		}
	}
}
