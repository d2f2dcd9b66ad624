package sim

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// Buffers are counted for the whole batch, but the violation must name the seed that reproduces the leak.
func TestLeakNamesItsSeed(t *testing.T) {
	leaking := Run(Options{Seed: 2, Knobs: func(*Knobs) {}}).Knobs.Chaos
	b := Batch{First: 1, Seeds: 3, knobs: func(k *Knobs) {
		if k.Chaos == leaking {
			t.Cleanup(wire.Get(1).Release)
		}
	}}
	if v := b.Run().Violation; v == nil || v.Property != "S17" || v.Seed != 2 {
		t.Errorf("violation: %v", v)
	}
}
