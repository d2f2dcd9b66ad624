package monitor

import "testing"

// TestTimeoutAdapts checks that a silent peer is reported once, after the long timeout if little is known about it and
// after the short one if it has been punctual.
func TestTimeoutAdapts(t *testing.T) {
	for heartbeats, want := range map[int]int{1: 45, period: 10} {
		d := newDetector(10, 45)
		for i := range heartbeats {
			d.Heard(2)
			if back, gone := d.Tick(); len(gone) > 0 || (len(back) == 1) != (i == 0) || len(d.Up()) != 1 {
				t.Fatalf("heartbeat %d: back %v, gone %v, up %v", i, back, gone, d.Up())
			}
		}
		for tick := 1; tick < 100; tick++ {
			if _, gone := d.Tick(); (len(gone) == 1) != (tick == want) || (len(d.Up()) == 0) != (tick >= want) {
				t.Fatalf("after %d heartbeats and %d silent ticks: gone %v, up %v", heartbeats, tick, gone, d.Up())
			}
		}
	}
}
