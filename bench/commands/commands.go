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

// Groups returns the commands that most users need, and then the experiments.
func Groups(shared *cli.App) []cli.Group {
	all := (&app{App: shared}).commands()
	return []cli.Group{{Title: "Measure:", Commands: all[:mainCommands]},
		{Title: "Experiments and their tools:", Commands: all[mainCommands:]}}
}

// mainCommands is how many of the commands most users need. They come first.
const mainCommands = 5

func (a *app) commands() []*cobra.Command {
	all := []*cobra.Command{newRun(a), newLoad(a), newSweep(a), newCompare(a), newReport(a),
		newSearch(a), newFailover(a), newSystems(a), newMetastability(a), newScenario(a), newGroups(a), newProbe(a),
		newReplay(a), newTrend(a), newVerify(a),
		// hidden commands
		newBenchmarks(a), newSlices(a), newChild(a, bench.GenerateCommand, bench.Generate),
		newChild(a, bench.PipePeerCommand, bench.PipePeer), newChild(a, bench.AgentCommand, bench.Agent)}
	for _, cmd := range all[1:] {
		cli.Unlist(cmd, teachingFlags...)
	}
	return all
}

// teachingFlags show how the variants of Paxos behave. Only the help of run explains them.
var teachingFlags = []string{"conflict", "backoff", "learn", "one-node"}

// signals handles the signals of a benchmark. The first one ends the load, but lets the checks and the report finish.
func (a *app) signals() (ctx context.Context, stop <-chan struct{}, release func()) {
	return a.Signals(fmt.Sprint("ending the load; checks and report follow within ", bench.EndLimit),
		bench.ErrInterrupted)
}
