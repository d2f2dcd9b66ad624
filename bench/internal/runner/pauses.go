package runner

import (
	"context"
	"errors"
	"time"

	"github.com/paxbench/paxbench/bench/load"
)

// runWitnessed runs one load, and adds this machine's pauses to its result.
func (r *Session) runWitnessed(ctx context.Context, l load.Config) (*load.Result, error) {
	if len(r.config.LoadHosts) > 0 {
		r.window.noWitness = errors.New("the load ran on other hosts")
		return r.clients.Run(ctx, l)
	}
	stop, err := watchPauses(witnessTick(l), r.config.nodesHere())
	if err != nil {
		r.window.noWitness = err
		return r.clients.Run(ctx, l)
	}
	loaded, err := r.clients.Run(ctx, l)
	pauses, failed := stop()
	r.window.noWitness = failed
	if loaded != nil && failed == nil {
		loaded.Pauses = pausesWithin(pauses, loaded.Started, loaded.Window)
	}
	return loaded, err
}

// witnessTick trades the witness's precision for its CPU time, which would lower the throughput of a closed loop.
func witnessTick(l load.Config) time.Duration {
	if l.Rate == 0 {
		return 4 * time.Millisecond
	}
	return time.Millisecond
}
