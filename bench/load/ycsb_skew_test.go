package load

import (
	"slices"
	"testing"
)

// TestYCSBHottestKey checks that the hottest key has YCSB's share, whatever the number of keys.
func TestYCSBHottestKey(t *testing.T) {
	for _, keys := range []int{1000, 50_000} {
		c := Config{YCSB: "ycsb-c", Keys: keys}.withDefaults()
		g := newCommands(&c, 0)
		g.follow(c.newWorkload(), Position{})
		counts := make([]int, keys)
		for range 50_000 {
			g.next()
			counts[g.key]++
		}
		if percent := float64(slices.Max(counts)) / 500; percent < 3.5 || percent > 4.2 {
			t.Errorf("%d keys: the hottest gets %.1f%%, want 3.8%%", keys, percent)
		}
	}
}
