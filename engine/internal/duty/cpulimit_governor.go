package duty

import "time"

// This file keeps a node inside its cgroup's CPU limit.
//
// A leader that sends batches back to back uses about the same CPU time at any rate. Under a limit, it spends its quota
// on tiny batches, and the kernel stops it for the rest of each period. A throttled node therefore puts an interval between
// its batches, and keeps it only while it makes them larger and the throttling rarer.

const (
	intervalMin = 250 * time.Microsecond // a shorter interval ends
	intervalMax = 8 * time.Millisecond

	// usedTarget is the share of the quota at which the interval aims. The rest is for the periods with more work.
	usedTarget = 0.78

	// reviewEvery is how often the interval must show its gain: batches larger and throttling rarer by this factor.
	reviewEvery = time.Second
	gainMin     = 1.25
	// rateMin is the share of the commands that those fewer batches must still carry. It allows for random arrivals.
	rateMin = 0.85

	// After an interval without that gain, the next one waits for a pause, which grows each time. The first
	// time there is none, because the load may just have changed.
	pauseMin = 2 * time.Second
	pauseMax = 32 * time.Second
)

// usage holds what has happened during some time.
type usage struct {
	elapsed     time.Duration
	quota, used time.Duration // CPU time
	throttled   time.Duration
	commands    uint64 // proposed by this node
	batches     uint64 // writes of its log, so that the batches of groups that leave together count as one
}

// add sums the fields that a review needs.
func (u *usage) add(o usage) {
	u.elapsed += o.elapsed
	u.throttled += o.throttled
	u.batches += o.batches
	u.commands += o.commands
}

func (u usage) batchSize() float64  { return float64(u.commands) / float64(max(u.batches, 1)) }
func (u usage) rate() float64       { return float64(u.commands) / u.elapsed.Seconds() }
func (u usage) throttling() float64 { return float64(u.throttled) / float64(u.elapsed) }

// governor chooses the interval. The zero value is ready to use.
type governor struct {
	interval time.Duration
	without  usage // the last step without an interval
	with     usage // the steps since then, or since the last review

	pause, pauseLeft time.Duration
}

// step takes the usage since the last step.
func (g *governor) step(u usage) {
	if g.interval == 0 {
		g.start(u)
		return
	}
	g.adjust(u)
	g.with.add(u)
	if g.with.elapsed >= reviewEvery {
		g.review()
	}
}

func (g *governor) start(u usage) {
	g.pauseLeft = max(g.pauseLeft-u.elapsed, 0)
	lasting := g.without.throttled > 0 && u.throttled > 0 // the load may have begun in the middle of the first step
	g.without = u
	if lasting && g.pauseLeft == 0 && u.commands > 0 {
		g.interval = min(u.throttled/4, intervalMax) // a short stop does not justify a longer wait
		g.with = usage{}
	}
}

func (g *governor) adjust(u usage) {
	share := float64(u.used) / float64(u.quota)
	if u.throttled > 0 {
		share = 1
	}
	g.interval = min(time.Duration(float64(g.interval)*share/usedTarget), intervalMax)
	if g.interval < intervalMin {
		g.interval = 0
	}
}

func (g *governor) review() {
	larger := g.with.batchSize() >= gainMin*g.without.batchSize()
	asFast := g.with.rate() >= rateMin*g.without.rate()
	rarer := gainMin*g.with.throttling() <= g.without.throttling()
	g.with = usage{}
	if larger && asFast && rarer {
		g.pause = 0
		return
	}
	g.interval = 0
	g.without = usage{}
	g.pauseLeft = g.pause
	g.pause = min(max(4*g.pause, pauseMin), pauseMax)
}
