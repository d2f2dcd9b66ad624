// Package commands is plumbing for the program paxbench: it holds the commands that run benchmarks and read their records.
package commands

import (
	"context"
	"fmt"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/cobra"
)

type app struct {
	*cli.App

	// planned is an optional hook with which tests inspect what a command is about to measure. plan is nil for a single
	// run.
	planned func(c *runConfig, plan experiment.Plan)
}

// All returns the commands, with the most important first.
func All(shared *cli.App) []*cobra.Command { return (&app{App: shared}).commands() }

func (a *app) commands() []*cobra.Command {
	return []*cobra.Command{newRun(a), newLoad(a), newCompare(a), newReplay(a), newSweep(a), newSearch(a),
		newFailover(a),
		newSystems(a), newMetastability(a), newScenario(a), newGroups(a), newProbe(a), newReport(a), newTrend(a),
		newVerify(a),
		// hidden commands
		newBenchmarks(a), newSlices(a), newChild(a, bench.GenerateCommand, bench.Generate),
		newChild(a, bench.PipePeerCommand, bench.PipePeer), newChild(a, bench.AgentCommand, bench.Agent)}
}

// signals handles the signals of a benchmark. The first one ends the load, but lets the checks and the report finish.
func (a *app) signals() (ctx context.Context, stop <-chan struct{}, release func()) {
	return a.Signals(fmt.Sprint("ending the load; checks and report follow within ", bench.EndLimit),
		bench.ErrInterrupted)
}
