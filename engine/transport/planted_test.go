//go:build planted

package transport

import (
	"testing"

	"github.com/paxbench/paxbench/wire/plant"
)

// TestPlanted checks that the measurement behind TestLyingLength detects the planted bug that trusts a header's length.
func TestPlanted(t *testing.T) {
	for _, bug := range []plant.Bug{plant.LengthBelieved, plant.None} {
		t.Run(bug.String(), func(t *testing.T) {
			plant.Choose(bug)
			defer plant.Choose(plant.None)
			if grown, limit := lyingLengths(t); (grown > limit) != (bug != plant.None) {
				t.Errorf("%d bytes allocated, limit %d", grown, limit)
			}
		})
	}
}
