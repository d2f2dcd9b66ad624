//go:build planted

package transport

import (
	"testing"

	"github.com/paxbench/paxbench/internal/plant"
)

// TestPlanted checks that TestLyingLength can detect a bug. It enables a deliberate bug that allocates as much memory
// as a frame's header claims, and expects the measured allocation to exceed the limit.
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
