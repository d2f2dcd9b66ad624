// Package legacy runs experiments for the deprecated packages that package experiment has replaced.
package legacy

import (
	"context"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/bench/result"
)

// Runner has the signature of bench.Run.
type Runner = func(context.Context, bench.Config) (*result.Result, error)

// Run runs the plan and returns its record, whose type must be R. log may be nil.
func Run[R experiment.Record](ctx context.Context, p experiment.Plan, run Runner, c bench.Config,
	log func(string, ...any)) (record R, err error) {
	if log == nil {
		log = func(string, ...any) {}
	}
	r, err := p.Run(ctx, &experiment.Lab{Config: c, Bench: run, Log: log})
	if err != nil {
		return record, err
	}
	return r.(R), nil
}

// Evaluate returns the record that a valid plan produces if its run has the result r. The record holds a copy of r,
// because a plan overwrites the SLOs of its result.
func Evaluate[R experiment.Record](p experiment.Plan, r *result.Result) R {
	clone := *r
	clone.SLOs = nil
	replay := func(context.Context, bench.Config) (*result.Result, error) { return &clone, nil }
	record, err := Run[R](context.Background(), p, replay, bench.Config{}, nil)
	if err != nil {
		panic("BUG: legacy: " + err.Error())
	}
	return record
}
