package nodeconfig

import (
	"slices"
	"testing"
)

// An explicit --snapshot-bytes limits the log even if it equals the default, so a benchmark must not pass the default to
// its nodes.
func TestOnlyTheDefaultStretchesTheLog(t *testing.T) {
	for i, change := range []func(*NodeConfig){
		func(*NodeConfig) {},
		func(c *NodeConfig) { c.SnapshotBytesGiven = true },
		func(c *NodeConfig) { c.Settings.SnapshotBytes = 1 << 20 },
	} {
		c := NodeConfig{Settings: DefaultSettings()}
		change(&c)
		if want := i == 0; c.stretchLog() != want || slices.Contains(c.Args(), "--snapshot-bytes") == want {
			t.Errorf("case %d: the log stretches: %v; arguments %v", i, c.stretchLog(), c.Args())
		}
	}
}

// TestSwitchHasNoValue checks that serve gets no "true" after a switch, which it would refuse as an argument.
func TestSwitchHasNoValue(t *testing.T) {
	args := NodeConfig{Settings: Settings{KeepSlowLeader: true}}.Args()
	if !slices.Contains(args, "--keep-slow-leader") || slices.Contains(args, "true") {
		t.Errorf("arguments %v", args)
	}
}
