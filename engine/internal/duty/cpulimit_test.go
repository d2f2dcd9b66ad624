package duty

import (
	"testing"
	"time"
)

// A node must not report that it is unthrottled during its first seconds under a limit, nor report old throttling.
func TestThrottledIsCurrent(t *testing.T) {
	var w CPUWatch
	var r reading
	for i, phase := range []struct {
		cores     float64
		length    time.Duration
		throttled int64 // of the two periods in a step
	}{
		{0, stepEvery, 0},
		{0.25, 2 * stepEvery, 2},
		{0.25, recentFor, 1},
		{1, 2 * stepEvery, 0},
	} {
		r.limit.Cores = phase.cores
		for range phase.length / stepEvery {
			r.at = r.at.Add(stepEvery)
			r.limit.Periods += 2
			r.limit.ThrottledPeriods += phase.throttled
			w.record(r)
		}
		if want := float64(phase.throttled) / 2; w.Throttled() != want || w.Cores() != phase.cores {
			t.Errorf("phase %d: throttled %v at %v cores, want %v at %v", i, w.Throttled(), w.Cores(), want, phase.cores)
		}
	}
}
