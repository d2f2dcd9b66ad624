package main

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/sim"
	"github.com/spf13/cobra"
)

// simConfig holds the flags of the sim command.
type simConfig struct {
	seeds         uint64
	seed          uint64
	nodes         int
	workers       int
	maxViolations int // stop after this many violations
	trace         bool
	beyond        bool
	one           bool // run a single schedule: --seed was given without --seeds
	fresh         bool

	explore     string // name of the scope to explore
	exploreOnly string // comma-separated properties to check
	exploreMiB  int
	exploreEnds int
}

func newSim(a *app) *cobra.Command {
	var c simConfig
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Simulate clusters with crashes, losses and partitions, and check that nothing is lost",
		Long: `sim plays whole clusters on a virtual clock, network and disk, one schedule for each seed: the engine's own code, step by
step, with random faults. After every event it checks that nothing acknowledged is lost, done twice or contradicted. At the end of
each schedule it checks that a quorum without faults makes progress.

With --beyond each schedule ends with more losses than the protocol promises to survive: all logs torn, a quorum's logs damaged,
emptied or exchanged, or the same slot damaged on every node. Then nothing may be chosen any more, and nothing that was chosen may be
contradicted. Every node that has lost something must say so: it refuses to start, and names the damage or the way out, or it is suspect.

A seed gives the same schedule each time, for one version of the program. --fresh plays seeds that no run before has played.

Exit code 5: a property was violated; what is printed names it, with the events before it and the command that plays the
schedule again.`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.one = cmd.Flags().Changed("seed") && !cmd.Flags().Changed("seeds")
			if c.nodes < 0 || c.nodes > 9 {
				return usagef("sim: --nodes %d: it must be 1 to 9, or 0 for a mixture", c.nodes)
			}
			if c.beyond && (c.explore != "" || c.nodes == 1 || c.nodes == 2) {
				return usagef("sim: --beyond needs three nodes at least, and goes without --explore")
			}
			if c.workers < 1 {
				return usagef("sim: --workers %d: it must be 1 or more", c.workers)
			}
			if c.maxViolations < 1 {
				return usagef("sim: --findings %d: it must be 1 or more", c.maxViolations)
			}
			if c.fresh {
				if c.explore != "" || cmd.Flags().Changed("seed") {
					return usagef("sim: --fresh chooses the seeds: it goes without --seed and --explore")
				}
				// earlier runs cannot have got this far: they use fewer than 1000 seeds per second
				c.seed = uint64(time.Now().UnixMilli())
			}
			if c.trace && (!c.one || c.explore != "") {
				a.warnf("--trace is ignored: it prints one schedule, as in --seed 7 --trace")
			}
			if c.exploreOnly != "" && c.explore == "" {
				a.warnf("--explore-only is ignored: it goes with --explore")
			}
			a.begin()
			if c.explore != "" {
				return a.explore(&c)
			}
			if c.one {
				return a.simOne(&c)
			}
			return a.simMany(&c)
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&c.seeds, "seeds", 1000, "how many schedules")
	f.Uint64Var(&c.seed, "seed", 1, "seed of the first schedule; without --seeds only this one is played")
	f.BoolVar(&c.fresh, "fresh", false, "play seeds that no run before has played")
	f.IntVar(&c.nodes, "nodes", 0, "nodes of each cluster; 0: drawn from the seed")
	f.IntVar(&c.workers, "workers", runtime.GOMAXPROCS(0), "schedules played at a time")
	f.IntVar(&c.maxViolations, "findings", 1, "end after so many violated schedules")
	f.StringVar(&c.explore, "explore", "", "instead of schedules from seeds, visit every state of the core in this scope; \"list\" lists the scopes")
	f.StringVar(&c.exploreOnly, "explore-only", "", "with --explore: check these properties only, as in S1,S7")
	f.IntVar(&c.exploreMiB, "explore-memory", 4096, "with --explore: MiB for the states; when they are full it ends without having visited all")
	f.IntVar(&c.exploreEnds, "explore-ends", 0, "with --explore: how many final states to check for progress; 0: all, -1: none")
	f.BoolVar(&c.beyond, "beyond", false, "end each schedule with losses beyond what can be survived: the cluster must halt, and contradict nothing")
	f.BoolVar(&c.trace, "trace", false, "print every event (with --seed alone)")
	return cmd
}

// simOne runs a single schedule.
func (a *app) simOne(c *simConfig) error {
	o := sim.Options{Seed: c.seed, Nodes: c.nodes, Beyond: c.beyond}
	if c.trace {
		o.Trace = func(line string) { fmt.Fprintln(a.out, line) }
	}
	r := sim.Run(o)
	fmt.Fprintf(a.out, "seed %d: %v\n%d events, %v simulated, trace %016x\n%v\n", r.Seed, r.Knobs, r.Events, r.SimTime.Round(time.Millisecond), r.Hash, r.Counts)
	return a.simVerdict(c, r.Violation, !c.trace)
}

// simSlow is the running time after which a schedule's seed is printed. Without that, a schedule that never ends would
// look like a slow machine.
const simSlow = time.Minute

// simMany runs a batch of schedules. On Ctrl-C it stops once the running schedules have finished.
func (a *app) simMany(c *simConfig) error {
	_, stop, release := a.signals()
	defer release()
	// Schedules allocate a lot but retain little, so collecting garbage less often costs only a few hundred megabytes.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	fmt.Fprintf(a.err, "seeds %d to %d\n", c.seed, c.seed+c.seeds-1)
	b := sim.Batch{First: c.seed, Seeds: c.seeds, Nodes: c.nodes, Beyond: c.beyond, Workers: c.workers, Most: c.maxViolations, Stop: stop}
	reported := map[uint64]bool{}
	b.Progress = func(s *sim.Summary) {
		for _, v := range s.Found {
			if !reported[v.Seed] {
				reported[v.Seed] = true
				fmt.Fprintf(a.err, "VIOLATED %v\nagain: %s\n", v, c.reproCommand(v))
			}
		}
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		fmt.Fprintf(a.err, "%d of %d schedules, %.0f/s, %v simulated, %d violations, heap %d MiB\n",
			s.Schedules, c.seeds, s.Rate(), s.SimTime.Round(time.Second), len(s.Found), m.HeapAlloc>>20)
		if s.Since > simSlow {
			fmt.Fprintf(a.err, "seed %d has been played for %v\n", s.Slowest, s.Since.Round(time.Second))
		}
	}
	s := b.Run()
	fmt.Fprintf(a.out, "%d schedules, %d events, %v simulated in %v: %.0f schedules/s on %d workers\n%v\n",
		s.Schedules, s.Events, s.SimTime.Round(time.Second), s.Elapsed.Round(10*time.Millisecond), s.Rate(), c.workers, s.Counts)
	if len(s.Found) > 1 {
		for _, v := range s.Found[1:] {
			fmt.Fprintf(a.out, "VIOLATED %v\nagain: %s\n", v, c.reproCommand(v))
		}
	}
	if err := a.simVerdict(c, s.Violation, true); err != nil {
		return err
	}
	if s.Schedules < c.seeds && len(s.Missing) == 0 {
		fmt.Fprintf(a.out, "go on: %s sim --seed %d --seeds %d\n", invocation(), s.Next, c.seed+c.seeds-s.Next)
	}
	if len(s.Missing) > 0 && s.Schedules >= 1000 {
		return &codeError{exitInvalid, fmt.Errorf("the harness is broken: in %d schedules there was not one of %q", s.Schedules, s.Missing)}
	}
	if s.Schedules < c.seeds {
		return &codeError{exitInterrupted, nil}
	}
	return nil
}

// simVerdict prints the violation v, if there is one, and the command that reproduces it.
func (a *app) simVerdict(c *simConfig, v *sim.Violation, trace bool) error {
	if v == nil {
		fmt.Fprintln(a.out, "0 violations")
		return nil
	}
	if trace {
		for _, line := range v.Trace {
			fmt.Fprintln(a.out, line)
		}
	}
	fmt.Fprintf(a.out, "VIOLATED %v\nagain: %s\n", v, c.reproCommand(v))
	return &codeError{exitViolated, nil}
}

// invocation returns the command that started this program, so that commands printed in messages can be pasted into the
// shell.
func invocation() string {
	if strings.Contains(os.Args[0], "/go-build") {
		return "go run ./cmd/paxbench"
	}
	return os.Args[0]
}

// reproCommand returns the command that reproduces violation v.
func (c *simConfig) reproCommand(v *sim.Violation) string {
	s := fmt.Sprintf("%s sim --seed %d --trace", invocation(), v.Seed)
	if c.beyond {
		s += " --beyond"
	}
	if c.nodes != 0 {
		s += fmt.Sprintf(" --nodes %d", c.nodes)
	}
	return s
}
