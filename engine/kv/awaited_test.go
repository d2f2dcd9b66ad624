package kv

import (
	"testing"
	"time"

	"github.com/paxbench/paxbench/internal/feature"
)

// A busy node may refuse the deletion of an awaited key. The lock would then stay behind all other expired keys.
func TestLostExpiryIsProposedAgain(t *testing.T) {
	m := New()
	put := AppendPutIf(nil, []byte("lock"), nil, PutOptions{TTL: time.Millisecond})
	apply(t, m, 1, batch(t, block(1, 1, put)).WithLevel(feature.SizedSteps))
	proposals := 0
	m.propose = func([]byte) { proposals++ }
	m.lockWaits = map[string]*lockWait{"lock": {}}
	for i, step := range []struct {
		millis    uint64
		proposals int
	}{{0, 0}, {1000, 1}, {1, 1}, {tickMax, 2}} {
		m.now += step.millis
		m.expireAwaited()
		if proposals != step.proposals {
			t.Errorf("step %d: %d proposals, want %d", i, proposals, step.proposals)
		}
	}
}
