package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/paxos"
)

// TestSchedulesHaveHandovers checks that the faults make leaders hand over, or the oracles would never see that happen.
func TestSchedulesHaveHandovers(t *testing.T) {
	missing := map[string]bool{"its disk stalls": true, "it is told that it is slow": true}
	for seed := uint64(3); seed < 2000 && len(missing) > 0; seed += 5 { // see comparesSpeeds
		r := Run(Options{Seed: seed, Nodes: 3, Knobs: func(k *Knobs) {
			k.Mode = paxos.ModeMulti
			k.Quorums = paxos.Quorums{}
		}})
		if r.Violation != nil {
			t.Fatalf("seed %d: %v", seed, r.Violation)
		}
		for cause := range missing {
			if r.Counts["handovers because "+cause] > 0 {
				delete(missing, cause)
			}
		}
	}
	if len(missing) > 0 {
		t.Errorf("no handovers for the causes %v", missing)
	}
}

// TestCloggedLeaderHandsOver checks that simulated nodes compare their speeds, as real ones do.
func TestCloggedLeaderHandsOver(t *testing.T) {
	w := newWorld(Options{Seed: 3, Nodes: 3, Knobs: func(k *Knobs) {
		withIdleGroups(1)(k)
		k.Auxiliary = nil
		k.Delay = time.Millisecond
		k.Sync = time.Millisecond
		k.RoundTrip = 0
		k.Bandwidth = 0
	}})
	defer w.close()
	w.start()
	w.nemesis.over = true
	w.net.calm = true
	w.runUntil(w.now+int64(3*time.Second), nil)
	leader := w.procs[slices.IndexFunc(w.procs, (*proc).leads)]
	w.net.slow[leader.id-1] = 40 * time.Millisecond
	w.runUntil(w.now+int64(2*time.Second), nil)
	if n := w.counts["handovers because its links to a quorum are slow"]; n != 1 || leader.leads() {
		t.Errorf("%d handovers: %s", n, w.roles())
	}
}
