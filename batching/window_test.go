package batching

import (
	"testing"
	"time"
)

// The window must adapt to changing network and disk times. If it is too small for the round trip, the disks sit idle
// and full batches queue up. Extreme times must not overflow and make it 0, which would stall the group.
func TestWindow(t *testing.T) {
	const us = int64(time.Microsecond)
	w := NewWindow(32)
	if w.Size() != 32 {
		t.Errorf("%d slots before anything is known, want the bound", w.Size())
	}
	for _, c := range []struct {
		name          string
		latency, sync int64
		mixed, want   int // expected size just after a full batch, and long after one
	}{
		{"one machine", 380 * us, 150 * us, 2, 1},
		{"a network of 1 ms", 1150 * us, 150 * us, 7, 5},
		{"a network of 2 ms", 2150 * us, 150 * us, 14, 12},
		{"a network of 50 ms", 50_000 * us, 150 * us, 32, 12},
		{"a slow disk", 12_000 * us, 10_000 * us, 2, 1},
		{"the disk is all there is", 10_500 * us, 10_000 * us, 2, 1},
		{"a quorum without this disk", 300 * us, 10_000 * us, 32, 32},
		{"no sync", 100 * us, 5 * us, 32, 32},
		{"back on one machine", 380 * us, 150 * us, 2, 1},
		{"a stopped clock", 0, 0, 32, 32},
		{"a pause", 1 << 62, 150 * us, 32, 12},
	} {
		for range 200 {
			w.Chosen(c.latency, c.sync, false)
		}
		if w.Size() != c.want {
			t.Errorf("%s: %d slots, want %d", c.name, w.Size(), c.want)
		}
		if w.Chosen(c.latency, c.sync, true); w.Size() != max(c.mixed, 16) {
			t.Errorf("%s: %d slots for full batches, want %d", c.name, w.Size(), max(c.mixed, 16))
		}
		if w.Chosen(c.latency, c.sync, false); w.Size() != c.mixed {
			t.Errorf("%s: %d slots after a full batch, want %d", c.name, w.Size(), c.mixed)
		}
		if c.latency == 1<<62 {
			w = NewWindow(32)
		}
	}
	// Waiting for the CPU makes some slots slower. That must not enlarge the window.
	for i := range int64(200) {
		w.Chosen((300+i%10*500)*us, (110+i%7*300)*us, false)
	}
	if w.Size() != 1 {
		t.Errorf("%d slots on a busy machine, want 1", w.Size())
	}
	one := NewWindow(1)
	one.Chosen(1<<62, 1<<40, true)
	if one.Size() != 1 {
		t.Errorf("%d slots, bound 1", one.Size())
	}
}

// Busy groups must share the slots for partial batches. They must keep them if their batches are full or the network is
// slow, because one slot per round trip would then limit throughput or add latency.
func TestWindowShared(t *testing.T) {
	const us = int64(time.Microsecond)
	w := NewWindow(32)
	check := func(groups int, roundTrip int64, want int) {
		t.Helper()
		if got := w.Shared(groups, roundTrip); got != want {
			t.Errorf("%d groups, round trip %d ns: %d slots, want %d", groups, roundTrip, got, want)
		}
	}
	check(1, 0, 32)
	check(3, 0, 4)
	check(256, 100*us, 1)
	check(256, 10_000*us, 6)
	check(256, 100_000*us, 12)
	w.Chosen(400*us, 150*us, true)
	check(256, 0, 16)
	for range partialStreak {
		w.Chosen(400*us, 150*us, false)
	}
	check(256, 100_000*us, 1) // the slots' own latency shows that one is enough
}
