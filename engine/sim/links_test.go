package sim

import (
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestFullLinks fills links of every bandwidth and length with values of every size. A cluster that resends what is
// still queued, or times out behind a large value, violates L11 or L12.
func TestFullLinks(t *testing.T) {
	seeds := *seedsFlag
	if raceEnabled || testing.Short() {
		seeds = 5
	} else if !testutil.LongEnabled() {
		seeds = min(seeds, 12)
	}
	for i := range seeds {
		r := Run(Options{Seed: (i+1)*fillEvery - 1})
		if k := r.Knobs; r.Violation != nil || r.Counts["links filled"] != 1 {
			t.Errorf("mode %v, %d B/s, %v, %d writers of %d bytes, absent %q: %v", k.Mode, k.Bandwidth, k.RoundTrip,
				k.Writers, k.Value, k.Absent, r.Violation)
		}
	}
}
