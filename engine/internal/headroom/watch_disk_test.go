package headroom

import "testing"

// Writes trickle while the disk drains, so the commit that frees space must not wait for more of them.
func TestDrainingDiskIsFreedAtOnce(t *testing.T) {
	const full, draining, critical = 40 << 20, 30 << 20, 10 << 20
	var w diskWatch
	var written uint64
	for i, step := range []struct {
		free               int64
		writes             uint64
		urgent, endBackups bool
	}{
		{full, urgeEvery, false, false},
		{draining, 1, true, false},
		{draining, 1, false, false},
		{full, urgeEvery, false, false},
		{critical, 0, true, false},
		{critical, 0, false, false},
		{critical, urgeEvery, true, true},
	} {
		written += step.writes
		urgent, endBackups := w.urgency(Disk{Size: 1 << 30, Free: step.free}, written, false)
		if urgent != step.urgent || endBackups != step.endBackups {
			t.Errorf("step %d: got %v and %v, want %+v", i, urgent, endBackups, step)
		}
	}
}
