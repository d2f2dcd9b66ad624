package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/engine/sim"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/explore"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file holds the command that runs the simulator.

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
	production    bool

	explore       string // name of the scope to explore
	exploreOnly   string // comma-separated properties to check
	exploreMiB    int
	exploreEnds   int
	exploreStates int
}

type app struct{ *cli.App }

// simCommand returns the command sim.
func simCommand(shared *cli.App) *cobra.Command {
	a := &app{shared}
	var c simConfig
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Simulate clusters under crashes and partitions, and check safety",
		Long: `sim runs the engine's own code on a virtual clock, network and disk, with random faults. Each seed
produces one schedule of events. After every event, sim checks that no acknowledged write was lost, executed twice or
contradicted. At the end of each schedule, it checks that a fault-free quorum makes progress.

After several schedules, a table shows how often each fault met each feature. EMPTY marks a pair that was not tested.
If 1000 or more schedules lack some kind of fault or event, sim runs further ones until it occurs. If 10,000 in a row
lack it, the simulator is broken, and the exit code is 6. This check is off with --production, and with fewer than
three nodes.

With --beyond, each schedule ends with more data loss than the protocol can survive: all logs are torn, a quorum's
logs are corrupted, emptied or swapped, or the same slot is corrupted on every node. After that, no new value may be
chosen and no chosen value may be contradicted. Every node that lost data must notice: it either enters recovery, or
refuses to start and names the damage or a remedy.

A given version of paxbench always produces the same schedule from the same seed. --fresh picks the first seed at
random, so that each run tries new schedules.

Exit code 5 means that a property was violated. The output names the property, and shows the preceding events and the
command that reproduces the schedule.`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.resolve(cmd.Flags()); err != nil {
				return err
			}
			a.Begin()
			if c.explore != "" {
				return a.explore(&c)
			}
			if c.one {
				return a.simOne(&c)
			}
			return a.simMany(&c, cmd.Flags())
		},
	}
	cli.Common(cmd, "seeds seed fresh nodes trace beyond explore")
	needsExplore := setting.If("explore", "", "it requires --explore")
	explores := setting.Unless("explore", "", "--explore replaces the random schedules")
	single := slices.Concat(explores,
		setting.When(func(setting.Flags) bool { return c.one }, "--seed without --seeds runs one schedule"))
	var scopes []string
	for _, s := range explore.Scopes() {
		scopes = append(scopes, s.Name)
	}
	cli.Add(cmd.Flags(), setting.In("Random schedules", setting.Table{
		{Name: "seeds", Value: &c.seeds, Default: 1000, Ignored: explores, Usage: "number of schedules to run"},
		{Name: "seed", Value: &c.seed, Default: 1, Ignored: explores,
			Usage: "seed of the first schedule; without --seeds, run only this one"},
		{Name: "fresh", Value: &c.fresh, Usage: "pick the first seed at random"},
		{Name: "nodes", Value: &c.nodes, Ignored: explores, Usage: "nodes per cluster; 0 means that the seed decides"},
		{Name: "trace", Value: &c.trace,
			Ignored: setting.When(func(setting.Flags) bool { return !c.one || c.explore != "" },
				"it prints one schedule, as in --seed 7 --trace"),
			Usage: "print every event; needs --seed without --seeds"},
		{Name: "beyond", Value: &c.beyond,
			Usage: "end each schedule with unsurvivable data loss; the cluster must halt without contradicting a " +
				"chosen value"},
		{Name: "production", Value: &c.production, Ignored: explores,
			Usage: "give every schedule the configuration for production, instead of half of them"},
		{Name: "findings", Value: &c.maxViolations, Default: 1, Ignored: single,
			Usage: "stop after this many schedules with a violation"},
		{Name: "workers", Value: &c.workers, Default: runtime.GOMAXPROCS(0), Ignored: single,
			Usage: "number of schedules to run in parallel"},
	}), setting.In("Exhaustive search", setting.Table{
		{Name: "explore", Value: &c.explore, Suggest: append(scopes, "list"),
			Usage: "visit every state of the core in this `scope`; replaces the random schedules. Use 'list' to see " +
				"the scopes"},
		{Name: "explore-only", Value: &c.exploreOnly, List: true, Suggest: explore.Properties(),
			Ignored: needsExplore, Usage: "check only these `properties`, as in S1,S7"},
		{Name: "explore-memory", Value: &c.exploreMiB, Default: 4096, Ignored: needsExplore,
			Usage: "memory for visited states, in MiB; the search stops early when it is full"},
		{Name: "explore-states", Value: &c.exploreStates, Ignored: needsExplore,
			Usage: "stop after this many states, and exit with 0 if none violates a property; 0 means all"},
		{Name: "explore-ends", Value: &c.exploreEnds, Ignored: needsExplore,
			Usage: "number of final states to check for progress; 0 for all, -1 for none"},
	}))
	return cmd
}

// resolve checks the flags, and sets the fields that follow from them.
func (c *simConfig) resolve(flags *pflag.FlagSet) error {
	c.one = flags.Changed("seed") && !flags.Changed("seeds")
	if c.nodes < 0 || c.nodes > 9 {
		return cli.Usagef("sim: --nodes %d: it must be 1 to 9, or 0 for a mixture", c.nodes)
	}
	if c.beyond && (c.explore != "" || c.nodes == 1 || c.nodes == 2) {
		return cli.Usagef("sim: --beyond needs at least three nodes and cannot be used with --explore")
	}
	if c.workers < 1 {
		return cli.Usagef("sim: --workers %d: it must be 1 or more", c.workers)
	}
	if c.exploreStates < 0 {
		return cli.Usagef("sim: --explore-states %d: it must be 0 or more", c.exploreStates)
	}
	if c.maxViolations < 1 {
		return cli.Usagef("sim: --findings %d: it must be 1 or more", c.maxViolations)
	}
	if c.fresh {
		if c.explore != "" || flags.Changed("seed") {
			return cli.Usagef("sim: --fresh chooses the seeds, so it cannot be used with --seed or --explore")
		}
		// With a seed from the clock, batches that start close together would run the same schedules.
		c.seed = rand.Uint64N(1e15)
	}
	return nil
}

// batch returns the batch of the given number of schedules that begins at the first seed.
func (c *simConfig) batch(seeds uint64) sim.Batch {
	return sim.Batch{First: c.seed, Seeds: seeds, Nodes: c.nodes, Beyond: c.beyond, Production: c.production}
}

// simOne runs a single schedule.
func (a *app) simOne(c *simConfig) error {
	o := sim.Options{Seed: c.seed, Nodes: c.nodes, Beyond: c.beyond, Production: c.production}
	if c.trace {
		o.Trace = func(line string) { fmt.Fprintln(a.Stdout(), line) }
		o.Log = o.Trace
	}
	r := sim.Run(o)
	if r.Violation == nil {
		// sim.Run does not check for leaked buffers or for determinism, so run the seed as a batch too.
		b := c.batch(1)
		b.Again = 1
		s := b.Run()
		r.Violation = s.Violation
		r.Counts = s.Counts
	}
	fmt.Fprintf(a.Stdout(), "seed %d: %v\n%d events, %v simulated, trace %016x\n%v\n", r.Seed, r.Knobs, r.Events,
		r.SimTime.Round(time.Millisecond), r.Hash, r.Counts)
	return a.simVerdict(c, r.Violation, !c.trace)
}

// simSlow is the running time after which a schedule's seed is printed. Without that, a schedule that never ends would
// look like a slow machine.
const simSlow = time.Minute

// simMany runs a batch of schedules. On Ctrl-C it stops once the running schedules have finished.
func (a *app) simMany(c *simConfig, flags *pflag.FlagSet) error {
	_, stop, release := a.Signals("finishing the running schedules", nil)
	defer release()
	// Schedules allocate a lot but retain little, so collecting garbage less often costs only a few hundred megabytes.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	fmt.Fprintf(a.Stderr(), "seeds %d to %d\n", c.seed, c.seed+c.seeds-1)
	b := c.batch(c.seeds)
	b.Workers = c.workers
	b.Most = c.maxViolations
	b.Stop = stop
	reported := map[uint64]bool{}
	b.Progress = func(s *sim.Summary) {
		for _, v := range s.Found {
			if !reported[v.Seed] {
				reported[v.Seed] = true
				fmt.Fprintf(a.Stderr(), "VIOLATED %v\nagain: %s\n", v, c.again(v))
			}
		}
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		fmt.Fprintf(a.Stderr(), "%d of %d schedules, %.0f/s, %v simulated, %d violations, heap %d MiB\n",
			s.Schedules, c.seeds, s.Rate(), s.SimTime.Round(time.Second), len(s.Found), m.HeapAlloc>>20)
		if s.Since > simSlow {
			fmt.Fprintf(a.Stderr(), "seed %d has been running for %v\n", s.Slowest, s.Since.Round(time.Second))
		}
	}
	s := b.Run()
	return a.simSummary(c, flags, s, await.Closed(stop))
}

// simSummary prints the result of a batch, and returns the error for its exit code.
func (a *app) simSummary(c *simConfig, flags *pflag.FlagSet, s *sim.Summary, interrupted bool) error {
	fmt.Fprintf(a.Stdout(), "%d schedules, %d events, %v simulated in %v: %.0f schedules/s on %d workers\n%v\n",
		s.Schedules, s.Events, s.SimTime.Round(time.Second), s.Elapsed.Round(10*time.Millisecond), s.Rate(), c.workers,
		s.Counts)
	if !c.beyond {
		fmt.Fprintf(a.Stdout(), "\n%v\n", s.Pairs)
	}
	if len(s.Found) > 1 {
		for _, v := range s.Found[1:] {
			fmt.Fprintf(a.Stdout(), "VIOLATED %v\nagain: %s\n", v, c.again(v))
		}
	}
	violated := a.simVerdict(c, s.Violation, true)
	fmt.Fprint(a.Stdout(), byProperty(s.Found))
	seedsLeft := s.Schedules < c.seeds
	eventsMissing := len(s.Missing) > 0 // a batch may run past its last seed to look for them
	if interrupted && seedsLeft {
		fmt.Fprintf(a.Stdout(), "to continue: %s\n", continuation(flags, s.Next, c.seed+c.seeds-s.Next))
	}
	switch {
	case violated != nil:
		return violated
	case eventsMissing && s.Schedules >= sim.VitalSpan:
		return cli.Exit(cli.ExitInvalid, fmt.Errorf(
			"the harness is broken: %d schedules in a row produced no event of these kinds: %q", sim.VitalSpan, s.Missing))
	case interrupted && (seedsLeft || eventsMissing):
		return cli.Exit(cli.ExitInterrupted, nil)
	}
	return nil
}

// simVerdict prints the violation v, if there is one, and the command that reproduces it.
func (a *app) simVerdict(c *simConfig, v *sim.Violation, trace bool) error {
	if v == nil {
		fmt.Fprintln(a.Stdout(), "0 violations")
		return nil
	}
	if trace {
		for _, line := range v.Trace {
			fmt.Fprintln(a.Stdout(), line)
		}
	}
	fmt.Fprintf(a.Stdout(), "VIOLATED %v\nagain: %s\n", v, c.again(v))
	return cli.Exit(cli.ExitViolated, nil)
}

// byProperty returns a line for each violated property, with its seeds. A single violation needs no such summary.
func byProperty(found []*sim.Violation) (lines string) {
	if len(found) < 2 {
		return ""
	}
	seeds := map[string][]uint64{}
	for _, v := range found {
		seeds[v.Property] = append(seeds[v.Property], v.Seed)
	}
	for _, property := range slices.Sorted(maps.Keys(seeds)) {
		lines += fmt.Sprintf("%s: %d of %d violations, seeds %v\n", property, len(seeds[property]), len(found), seeds[property])
	}
	return lines
}

// again returns the command that repeats the schedule of v.
func (c *simConfig) again(v *sim.Violation) string {
	command := fmt.Sprintf("%s sim --seed %d --trace", invocation(), v.Seed)
	if c.beyond {
		command += " --beyond"
	}
	if c.nodes != 0 {
		command += fmt.Sprintf(" --nodes %d", c.nodes)
	}
	if c.production {
		command += " --production"
	}
	return command
}

// continuation returns the command that runs the rest of a batch. It repeats the user's other flags, because a seed
// produces a different schedule without them.
func continuation(flags *pflag.FlagSet, seed, seeds uint64) string {
	var others []string
	flags.Visit(func(f *pflag.Flag) {
		if f.Name != "seed" && f.Name != "seeds" && f.Name != "fresh" {
			others = append(others, "--"+f.Name+"="+f.Value.String())
		}
	})
	return strings.TrimSpace(fmt.Sprintf("%s sim --seed %d --seeds %d %s", invocation(), seed, seeds, cli.Quoted(others)))
}

// invocation returns the command that started this program, so that commands printed in messages can be pasted into the
// shell.
func invocation() string {
	if strings.Contains(os.Args[0], "/go-build") {
		return "go run ./cmd/paxbench"
	}
	return cli.Quoted(os.Args[:1])
}
