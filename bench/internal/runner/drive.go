package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/internal/fault"
	"github.com/paxbench/paxbench/bench/load"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/await"
)

// window holds what was observed beside the load during the measurement window.
type window struct {
	start     time.Time           // the end of warm-up
	span      env.Span            // this machine's CPU usage
	hosts     map[string]env.Span // the other hosts' CPU usage
	generator time.Duration
	cost      result.Cost
	link      *result.Link // nil unless the network is shaped
	injected  []fault.Injected
	impatient bool // the run did not wait for the nodes to catch up

	throttling []result.Throttling
	noWitness  error // why the machine's pauses were not measured, or nil
}

// usageAhead is how long before the end of warm-up the CPU counters are read. The reading takes milliseconds, and
// would inflate the first latencies.
const usageAhead = 100 * time.Millisecond

// drive runs the load. Meanwhile it injects the faults, and has the subject collect its counters.
func (r *Session) drive(ctx context.Context) (err error) {
	c, w := r.config, &r.window
	draining, enough := AfterStop(ctx, c.Stop, stoppedDrain)
	defer enough()
	loading, release := UntilStopped(ctx, c.Stop)
	defer release()
	loading, release = UntilStopped(loading, c.Enough)
	defer release()
	during, over := UntilStopped(ctx, c.Enough)
	defer over()

	var (
		wait     sync.WaitGroup
		usage    env.Usage
		measured = func() map[string]env.Span { return nil }
		watched  func(context.Context, uint64) result.Cost // nil if the window was not reached
		injector *fault.Injector
		faultErr error
	)
	if len(c.Faults) > 0 {
		injector = &fault.Injector{Cluster: r.subject.Nodes(), Nodes: c.Nodes, Site: r.site, Faults: c.Faults,
			Seed: c.Load.Seed, Log: c.Log}
	}
	l := c.Load
	l.Abort, l.Progress = draining.Done(), c.Progress
	l.Heatmap = injector != nil || c.Running
	l.Started = func(measuring time.Time) {
		w.start = measuring
		wait.Go(func() {
			if await.Sleep(during, time.Until(measuring)-usageAhead) == nil {
				usage, measured = env.ReadUsage(), r.site.Measure(ctx)
				r.site.Throttling(ctx) // discards the counts of the warm-up
			}
		})
		wait.Go(func() {
			if await.Sleep(during, time.Until(measuring)) == nil {
				watched = r.subject.Watch(ctx)
				w.generator = env.ProcessCPU()
			}
		})
		if injector != nil {
			wait.Go(func() { faultErr = injector.Run(ctx, measuring, during.Done()) })
		}
	}
	r.loaded, err = r.runLoad(loading, l)

	var after env.Usage
	wait.Go(func() { after = env.ReadUsage() })
	over()
	wait.Wait()
	w.hosts = measured()
	if watched != nil {
		w.span, w.generator = after.Since(usage), env.ProcessCPU()-w.generator
		w.throttling = r.site.Throttling(ctx)
		w.cost = watched(ctx, counted(r.loaded))
	}
	if injector != nil {
		limit := ConvergeLimit
		if w.impatient = r.lost() != nil || faultErr != nil; w.impatient {
			limit = 0 // the nodes may never catch up
		}
		waiting, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		w.injected = injector.Done(waiting)
	}
	if r.lost() != nil {
		faultErr = nil // the lost host explains it, and the other nodes can still be audited
	}
	return cmp.Or(errors.Join(err, faultErr), ctx.Err()) // the load does not return an error when it is aborted
}

// runLoad runs one load. With --cpu-limit, it fails if a node's limit is gone at the end.
func (r *Session) runLoad(ctx context.Context, l load.Config) (*load.Result, error) {
	loaded, err := r.runDelayed(ctx, l)
	if err != nil || r.config.CPULimit == 0 {
		return loaded, err
	}
	// ctx only ends the load, which is still reported. A lost host makes the run invalid anyway.
	if err := r.site.CheckCPULimit(context.WithoutCancel(ctx)); err != nil && r.lost() == nil {
		return loaded, fmt.Errorf("--cpu-limit: %w", err)
	}
	return loaded, nil
}

// counted returns the number of operations acknowledged while costs were counted, that is, during the measurement
// window and the drain after it.
func counted(loaded *load.Result) uint64 {
	if loaded == nil {
		return 0
	}
	return loaded.Ops + loaded.Drained
}
