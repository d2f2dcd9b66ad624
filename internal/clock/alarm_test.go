package clock

import (
	"testing"
	"time"
)

// TestAlarm checks that both kinds of alarm fire, and never early.
func TestAlarm(t *testing.T) {
	for name, open := range map[string]func(func()) Alarm{"kernel": NewAlarm, "timer": NewTimerAlarm} {
		rang := make(chan struct{}, 1)
		a := open(func() {
			select {
			case rang <- struct{}{}:
			default:
			}
		})
		for _, d := range []time.Duration{200 * time.Microsecond, 3 * time.Millisecond, -1} {
			start := time.Now()
			a.Set(d)
			select {
			case <-rang:
			case <-time.After(10 * time.Second):
				t.Fatalf("%s: the alarm did not fire", name)
			}
			if since := time.Since(start); since < d {
				t.Errorf("%s: rang after %v, set to %v", name, since, d)
			}
		}
		a.Close()
	}
}
