package systems

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// TestLongRunsStartIdle checks that no long run starts right after another cluster, whose removal would count against
// it, and that a stop ends the wait at once.
func TestLongRunsStartIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopAt = 210 * time.Second // within the third wait
		plan := &Plan{Systems: []string{Own, "etcd", "nats"}, Long: time.Minute, Idle: 40 * time.Second}
		begun := time.Now()
		var starts []time.Duration
		lab := experiment.NewLab(bench.DefaultConfig(), t.Logf)
		lab.Bench = func(context.Context, bench.Config) (*result.Result, error) {
			starts = append(starts, time.Since(begun))
			time.Sleep(plan.Long)
			return nil, errors.New("no cluster")
		}
		stopping, cancel := context.WithTimeout(t.Context(), stopAt)
		defer cancel()
		m := &measurement{Plan: plan, lab: lab, stopping: stopping, record: &Record{}}
		m.longRuns(t.Context())
		if want := []time.Duration{40 * time.Second, 140 * time.Second}; !slices.Equal(starts, want) {
			t.Errorf("the runs started at %v, want %v", starts, want)
		}
		if ended := time.Since(begun); ended != stopAt {
			t.Errorf("the part ended at %v, want %v", ended, stopAt)
		}
	})
}
