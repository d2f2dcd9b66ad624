package sim

import (
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/paxos"
)

// TestShareOfProduction checks that no later choice of a setting takes schedules away from production.
func TestShareOfProduction(t *testing.T) {
	const seeds = 2000
	share := 0
	for seed := range uint64(seeds) {
		if k := newWorld(Options{Seed: seed, Production: true}).k; !k.isProduction() {
			t.Fatalf("seed %d has the settings %v", seed, k)
		}
		if newWorld(Options{Seed: seed}).k.isProduction() {
			share++
		}
	}
	if share < seeds/2 || share > seeds*2/3 {
		t.Errorf("%d of %d schedules are for production", share, seeds)
	}
}

// TestKnownHaltsAreDocumented checks that the simulator excuses nothing that the manual does not admit.
func TestKnownHaltsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/faults.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, known := range knownHalts {
		if !strings.Contains(string(page), "\n| "+known.row+" |") {
			t.Errorf("seed %d of %s has no row %q", known.seed, known.release, known.row)
		}
	}
}

// TestKnownHaltExcusesOnlyProgress checks that even an entry which applies to every node hides no violation of safety, and
// none in production.
func TestKnownHaltExcusesOnlyProgress(t *testing.T) {
	w := calmWorld(t)
	applies := knownHalts[0].applies
	defer func() { knownHalts[0].applies = applies }()
	knownHalts[0].applies = func(*proc) bool { return true }
	for _, w.k.Mode = range []paxos.Mode{paxos.ModeBasic, paxos.ModeMulti} {
		for _, property := range []string{"L5", "L1", "S1", "BUG"} {
			excused := w.knownHalt(&Violation{Property: property, Node: 1}) != ""
			if excused != (property == "L5" && w.k.Mode == paxos.ModeBasic) {
				t.Errorf("%s in mode %v: excused: %v", property, w.k.Mode, excused)
			}
		}
	}
}
