package pacing

import "testing"

const us, ms = 1000, 1000_000

// steady returns a meter that has seen many batches with the given times.
func steady(wakeup, latency, sync int64) *Meter {
	m := new(Meter)
	for range 200 {
		m.Woken(wakeup)
		m.Chosen(latency, sync)
	}
	return m
}

// TestSlots checks the pace for typical times. Too many slots would waste scarce CPU time, and too few would make writes
// wait for each other's round trips.
func TestSlots(t *testing.T) {
	for _, c := range []struct {
		name                  string
		wakeup, latency, sync int64
		want                  int
	}{
		{"one busy machine", 20 * us, 550 * us, 330 * us, 1},
		{"one machine with free cores", 3 * us, 400 * us, 200 * us, 4},
		{"many busy groups", 280 * us, 4 * ms, 700 * us, 1},
		{"zones", 13 * us, 3900 * us, 1200 * us, 9},
		{"regions", 20 * us, 100 * ms, 1 * ms, 32},
		{"a slow disk on the leader alone", 3 * us, 2 * ms, 20 * ms, 12},
		{"no syncs", 20 * us, 2 * ms, 0, 3},
	} {
		if got := steady(c.wakeup, c.latency, c.sync).Pace(32, 0).Slots; got != c.want {
			t.Errorf("%s: %d slots, want %d", c.name, got, c.want)
		}
	}
}

// TestPauseKeepsThePace pauses the process once. A plain average would leave one slot for the next hundred batches.
func TestPauseKeepsThePace(t *testing.T) {
	m := steady(13*us, 3900*us, 1200*us)
	m.Woken(1000 * ms)
	if got := m.Pace(32, 0).Slots; got < 7 {
		t.Errorf("%d slots of 9 are left", got)
	}
}

// TestDistantGroupsStayPipelined checks that busy groups do not wait for whole round trips of a slow network.
func TestDistantGroupsStayPipelined(t *testing.T) {
	if got := steady(280*us, 14*ms, 700*us).Pace(32, 10*ms).Slots; got != 11 {
		t.Errorf("%d slots, want 11", got)
	}
}
