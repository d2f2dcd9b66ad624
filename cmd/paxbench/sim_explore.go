package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/explore"
)

// explore visits every reachable state of the selected scope. On Ctrl-C it stops and reports how far it got.
func (a *app) explore(c *simConfig) error {
	if c.explore == "list" {
		for _, s := range explore.Scopes() {
			long := ""
			if s.Long {
				long = " (takes minutes or longer)"
			}
			fmt.Fprintf(a.Stdout(), "%-12s %s%s\n%12s %v\n", s.Name, s.About, long, "", &s)
		}
		return nil
	}
	scope, err := explore.Find(c.explore)
	if err != nil {
		return cli.Usagef("sim: %v", err)
	}
	_, stop, release := a.Signals("stopping the search", nil)
	defer release()
	o := explore.Options{Scope: scope, BytesMax: int64(c.exploreMiB) << 20, StatesMax: c.exploreStates,
		Ends: c.exploreEnds, Stop: stop}
	if c.exploreOnly != "" {
		o.Only = strings.Split(c.exploreOnly, ",")
		for _, p := range o.Only {
			if !slices.Contains(explore.Properties(), p) {
				return cli.Usagef("sim: --explore-only %s: choose from %s", p, strings.Join(explore.Properties(), ", "))
			}
		}
	}
	o.Progress = func(r *explore.Report) {
		fmt.Fprintf(a.Stderr(), "%d states, depth %d, %.0f states/s, %d MiB, %d per-node states, 0 violations\n",
			r.States, r.Depth, r.Rate(), r.Bytes>>20, r.NodeStates)
	}
	r := explore.Run(o)
	fmt.Fprint(a.Stdout(), r)
	if r.Violation != nil {
		for _, line := range r.Trace {
			fmt.Fprintln(a.Stdout(), line)
		}
		fmt.Fprintf(a.Stdout(), "VIOLATED %v\nafter %d steps, the shortest possible trace\n", r.Violation, r.Steps)
		return cli.Exit(cli.ExitViolated, nil)
	}
	fmt.Fprintln(a.Stdout(), "0 violations")
	if !r.Exhausted && !r.Bounded {
		return cli.Exit(cli.ExitInterrupted, nil)
	}
	return nil
}
