package own

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/internal/runner"
	"github.com/paxbench/paxbench/bench/result"
)

// TestReadOnlyLoadWritesNothing checks that a read-only load does not fill a remote cluster's store unless --fill
// always is given. It also checks that the report explains why reads found no value.
func TestReadOnlyLoadWritesNothing(t *testing.T) {
	c := Config{Config: &runner.Config{Running: true}, Fill: FillAuto}
	for reads, want := range map[float64]bool{0: false, 0.5: true, 1: false} {
		if c.Load.Reads = reads; c.wantsFill() != want {
			t.Errorf("--reads %v: fills the store: %t, want %t", reads, !want, want)
		}
	}
	c.Load.Reads = 1
	out := &result.Result{Store: &result.Store{Hits: 2, Misses: 7}}
	(&Subject{config: &c}).describeStore(out)
	notes := strings.Join(out.Validity.Notes, "\n")
	if !strings.Contains(notes, "7 of 9 reads") || !strings.Contains(notes, "--fill always") {
		t.Errorf("notes: %q", notes)
	}
	if c.Fill = FillAlways; !c.wantsFill() {
		t.Error("--fill always does not fill the store")
	}
}
