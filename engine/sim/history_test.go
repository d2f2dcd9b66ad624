package sim

import (
	"testing"

	"github.com/paxbench/paxbench/engine/history"
	"github.com/paxbench/paxbench/engine/kv"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestHistoryIsJudged checks that the clients' histories really reach the linearizability checker. It falsifies one
// result in otherwise correct schedules, and expects an S10 violation for every seed.
func TestHistoryIsJudged(t *testing.T) {
	testutil.Slow(t)
	found, judged := 0, 0
	for seed := uint64(1); seed <= 10; seed++ {
		w := newWorld(Options{Seed: seed, Nodes: 3})
		done := false
		w.oracles[0].recorder.tamper = func(c *history.Call) {
			for i := range c.Ops {
				if o := &c.Ops[i]; !done && w.events > 1000 && o.Kind == kv.OpPut && o.Version > 2 {
					o.Version += 1 << 20 // a write with an unknown outcome could explain a nearby version
					done = true
				}
			}
		}
		v := func() (v *Violation) {
			defer func() {
				if x := recover(); x == (endOfPromises{}) {
					done = false // as in Run, a fault that is not survived ends the schedule before its history is checked
				} else if x != nil {
					v = w.violation(x)
				}
			}()
			w.start()
			w.chaos()
			w.endFaults()
			w.checkEnd()
			return nil
		}()
		if done {
			judged++
			if v == nil || v.Property != "S10" {
				t.Errorf("seed %d: got %v for a falsified version, want an S10 violation", seed, v)
			} else {
				found++
			}
		} else if v != nil {
			t.Errorf("seed %d: %v", seed, v)
		}
		w.close()
	}
	t.Logf("%d of %d found", found, judged)
	if judged < 4 {
		t.Errorf("only %d schedules had a result to falsify", judged)
	}
}
