package foreign

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// TestPatienceLimitsTheClient checks that another system's client gives up after Patience, as this engine's does.
func TestPatienceLimitsTheClient(t *testing.T) {
	l := load.Config{Rate: 200, Patience: 700 * time.Millisecond}
	if got := (&generatorSpec{Faults: true}).timeout(l); got != l.Patience {
		t.Errorf("the timeout is %s, want %s", got, l.Patience)
	}
}

// TestWitnessesPrecedeEveryFault checks that new keys are written from the first write to the end of a load, none of
// them twice, and that they stay within their limit.
func TestWitnessesPrecedeEveryFault(t *testing.T) {
	for _, running := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := &generator{history: newHistory(opsMax), first: load.Config{Keys: 100, Duration: 30 * time.Second}}
			g.spec.Witnesses = true
			g.spec.Cluster.Running = running
			seen := map[uint32]bool{}
			var last time.Time
			for range 30_000 {
				if key := g.witness(7); key != 7 {
					if seen[key] {
						t.Fatalf("key %d was written twice", key)
					}
					seen[key] = true
					last = time.Now()
				}
				if time.Since(last) > time.Second || len(seen) > witnessLimit(100, running) {
					t.Fatalf("running %v: %d witnesses, the last %s ago", running, len(seen), time.Since(last))
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
}
