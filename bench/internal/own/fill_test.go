package own

import (
	"testing"

	"github.com/paxbench/paxbench/bench/internal/runner"
)

// TestRunningClusterIsFilledForReads checks that the reads of a load find values, although its keys are new.
func TestRunningClusterIsFilledForReads(t *testing.T) {
	c := Config{Config: &runner.Config{Running: true}, Fill: FillAuto}
	for reads, want := range map[float64]bool{0: false, 0.5: true, 1: true} {
		if c.Load.Reads = reads; c.wantsFill() != want {
			t.Errorf("--reads %v: fills the store: %t, want %t", reads, !want, want)
		}
	}
	c.Load.Reads = 0
	if c.Fill = FillAlways; !c.wantsFill() {
		t.Error("--fill always does not fill the store")
	}
}
