package duty

import (
	"testing"
	"time"
)

// model is a leader with a quarter of a core. A batch takes at least half a millisecond, and as much CPU time.
type model struct {
	rate    float64 // of an open loop
	callers float64 // of a closed loop
	other   float64 // cores that the rest of the program asks for
}

func (m model) usage(interval time.Duration) usage {
	const cores, batchTime = 0.25, 500e-6
	batches := 1 / max(interval.Seconds(), batchTime)
	if m.callers == 0 {
		batches = min(batches, m.rate)
	}
	demand := m.other + batches*batchTime
	running := min(cores/demand, 1)
	batches *= running
	share := func(x float64) time.Duration { return time.Duration(x * float64(stepEvery)) }
	return usage{elapsed: stepEvery, quota: share(cores), used: share(demand * running), throttled: share(1 - running),
		batches: uint64(batches * stepEvery.Seconds()), commands: uint64((m.rate + m.callers*batches) * stepEvery.Seconds())}
}

// run returns the shares of two minutes with an interval, and with throttling.
func (m model) run(g *governor) (paced, throttled float64) {
	const steps = 600
	for range steps {
		u := m.usage(g.interval)
		if g.interval > 0 {
			paced++
		}
		if u.throttled > 0 {
			throttled++
		}
		g.step(u)
	}
	return paced / steps, throttled / steps
}

// An interval must end the throttling of an open loop, and must not stay where it only delays writes.
func TestIntervalStaysOnlyWhereItPays(t *testing.T) {
	for name, x := range map[string]struct {
		model
		pacedMax, throttledMax float64
	}{
		"open loop":             {model{rate: 3000}, 1, 0.01},
		"close to the limit":    {model{rate: 480}, 0, 0},
		"closed loop":           {model{callers: 64}, 0.1, 1},
		"busy program":          {model{rate: 3000, other: 1}, 0.1, 1},
		"a follower, throttled": {model{other: 1}, 0, 1},
	} {
		if paced, throttled := x.run(&governor{}); paced > x.pacedMax || throttled > x.throttledMax {
			t.Errorf("%s: paced %.3f of the time, and throttled %.3f", name, paced, throttled)
		}
	}
}

// What the governor has learned from one load must not spoil the next.
func TestIntervalFollowsTheLoad(t *testing.T) {
	var g governor
	model{callers: 64}.run(&g)
	if _, throttled := (model{rate: 3000}).run(&g); throttled > 0.3 {
		t.Errorf("after a closed loop, an open one was throttled %.3f of the time", throttled)
	}
	if paced, _ := (model{rate: 100}).run(&g); paced > 0.02 {
		t.Errorf("a light load kept the interval for %.3f of the time", paced)
	}
}

// A few callers on many groups fill the batches better with an interval, but get less done.
func TestIntervalEndsIfItCostsThroughput(t *testing.T) {
	var g governor
	for range 2 {
		g.step(model{callers: 2}.usage(0))
	}
	for range reviewEvery / stepEvery {
		if g.interval == 0 {
			t.Fatal("no interval before the review")
		}
		g.step(model{callers: 3}.usage(4 * time.Millisecond))
	}
	if g.interval != 0 {
		t.Errorf("the interval stays at %v", g.interval)
	}
}
