// Command paxbench benchmarks and operates clusters of the Multi-Paxos engine. It starts a cluster, generates load,
// injects faults, checks that no acknowledged write was lost, and reports throughput and latency. Start with "paxbench
// run", which needs no arguments.
package main

import (
	"os"

	"github.com/paxbench/paxbench/bench/commands"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops"
	"github.com/spf13/cobra"
)

func main() {
	os.Exit(execute(&cli.App{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Environ: os.Environ()}, os.Args[1:]))
}

// execute runs one command line and returns its exit code.
func execute(a *cli.App, args []string) int { return a.Execute(newRoot(a), args) }

func newRoot(a *cli.App) *cobra.Command {
	root := a.NewRoot(append(commands.Groups(a),
		cli.Group{Title: "Operate a cluster:", Commands: ops.Commands(a)},
		cli.Group{Commands: []*cobra.Command{simCommand(a), commands.FaultHelp()}})...)
	cli.Common(root, "run load sweep compare report serve status members")
	return root
}
