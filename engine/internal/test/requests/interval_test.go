package requests

import (
	"fmt"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/internal/test/fake"
	"github.com/paxbench/paxbench/engine/internal/test/rig"
)

const testInterval = 8 * time.Millisecond

// newIntervalCell starts a fast cluster in which the user has set testInterval, or else a CPU limit has.
func newIntervalCell(t *testing.T, groups int, fixed bool) *gridCell {
	c := newGridCell(t, gridShape{nodes: 3, groups: groups}, 100*time.Microsecond, 100*time.Microsecond,
		func(c *engine.Config) {
			if fixed {
				c.BatchInterval = new(testInterval)
			}
		})
	rig.Parts(rig.NodeOf(c.groups[0])).Gate.Adapt(testInterval)
	c.alone = 200 * time.Microsecond
	return c
}

// An open loop must get about one sync in each interval, whatever the number of groups, and wait no longer than that.
func TestBatchIntervalSavesSyncs(t *testing.T) {
	for _, groups := range []int{1, 8} {
		for _, fixed := range []bool{true, false} {
			t.Run(fmt.Sprint(groups, "/", fixed), rig.Virtual(func(t *testing.T) {
				c := newIntervalCell(t, groups, fixed)
				c.openLoop(100, c.propose) // the burst that follows a throttled period
				before := c.groups[0].Metrics().Fsyncs
				var took []time.Duration
				elapsed := timeOf(func() { took = c.openLoop(0.5, c.propose) })
				syncs := c.groups[0].Metrics().Fsyncs - before
				if most := uint64(min(groups, 2)) * uint64(elapsed/testInterval+2); syncs > most {
					t.Errorf("%d syncs in %v, want at most %d", syncs, elapsed, most)
				}
				c.expect("p99", percentile(took, 99), testInterval+time.Millisecond)
			}))
		}
	}
}

// The interval must delay neither the first batch after a pause nor a large one, even if a small one is waiting.
func TestBatchIntervalSparesFirstAndLargeBatches(t *testing.T) {
	rig.Virtual(func(t *testing.T) {
		c := newIntervalCell(t, 1, true)
		time.Sleep(testInterval)
		c.expect("first", timeOf(func() { c.do(0) }), time.Millisecond)
		if second := timeOf(func() { c.do(0) }); second < testInterval-time.Millisecond {
			t.Errorf("the second write took only %v", second)
		}
		c.expect("large", timeOf(func() {
			fake.InParallel(2, func(i int) {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				c.must(c.groups[0].Do(t.Context(), make([]byte, i*300<<10)))
			})
		}), 2*time.Millisecond)
	})(t)
}

// Callers that wait for their replies cannot make a batch grow, so the interval of a CPU limit must not hold them.
func TestCPULimitHoldsNoClosedLoop(t *testing.T) {
	rig.Virtual(func(t *testing.T) {
		c := newIntervalCell(t, 1, false)
		c.expect("one caller", timeOf(func() { c.do(0); c.do(0) }), time.Millisecond)
		c.expect("Do", c.closedLoop(func(i int) func() { return func() { c.do(i) } }), time.Millisecond)
		c.expect("Propose", c.closedLoop(func(i int) func() { return func() { c.propose(i) } }), time.Millisecond)
		c.expect("sessions", c.closedLoop(c.session), time.Millisecond)
	})(t)
}
