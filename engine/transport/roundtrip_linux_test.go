//go:build !portable

package transport

import (
	"testing"
	"time"
)

// TestRoundTrip checks that the round-trip time, which the engine's timeouts adapt to, is known for a connected peer
// and unknown for any other node.
func TestRoundTrip(t *testing.T) {
	a, _, _, _ := pair(t, nil)
	if _, ok := a.RoundTrip(9); ok {
		t.Error("the round trip to a node that is no peer is known")
	}
	eventually(t, "a round trip", func() bool {
		d, ok := a.RoundTrip(2)
		return ok && d < time.Minute
	})
}
