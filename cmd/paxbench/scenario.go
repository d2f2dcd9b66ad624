package main

import (
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/spf13/cobra"
)

func newScenario(a *app) *cobra.Command {
	p := &experiment.Scenario{}
	var long strings.Builder
	long.WriteString("scenario shows what Paxos is known for, on real processes, in both ways of Multi-Paxos: independent instances (--mode basic) and prepare\nonly once (--mode multi). Without --mode both are run.\n")
	for _, name := range experiment.Scenarios {
		long.WriteString("\n  " + name + "\n    " + experiment.ScenarioWords[name] + ".\n")
	}
	long.WriteString("\nThe scenario chooses faults and load. Your flags override its settings. All acknowledged writes are read back in every run.\n\n" +
		"Exit codes: 0 shown, 5 safety violated, 6 not shown.")
	cmd := &cobra.Command{
		Use:   "scenario split-brain|holes|duel",
		Short: "Show split brain, holes and duels of proposers on real processes",
		Long:  long.String(),
		Example: `  paxbench scenario duel
  paxbench scenario split-brain --nodes 5
  paxbench scenario holes --mode multi --rounds 8 --format json -o holes.json`,
		Args:      oneScenario,
		ValidArgs: experiment.Scenarios,
	}
	c := newExperiment(cmd, "scenario")
	fs := c.fs
	fs.IntVar(&p.Rounds, "rounds", 0, "losses or cuts, one after the other; 0: as many as the scenario needs")
	a.experiment(cmd, c, "write the full record to this file, as JSON", func() (experiment.Plan, error) {
		p.Name, p.Chosen, p.Modes = fs.Arg(0), func(to *bench.Config) { copySettings(fs, to) }, []string{"multi", "basic"}
		if fs.Changed("mode") {
			p.Modes = []string{c.Engine.Mode}
		}
		if p.Rounds == 0 {
			p.Rounds = experiment.DefaultRounds(p.Name)
		}
		if fs.Changed("fault") || fs.Changed("duration") && p.Name != experiment.Duel {
			return nil, usagef("scenario %s: the scenario decides about faults, and so about the time; use --rounds", p.Name)
		}
		return p, nil
	})
	mode := fs.Lookup("mode")
	mode.Value, mode.DefValue = &choice{value: &c.Engine.Mode, choices: []string{"multi", "basic"}}, ""
	mode.Usage = "protocol: multi (prepare once, a stable leader) or basic (every slot runs both phases, every node proposes); without it both are run"
	hideFlags(fs, "fault")
	return cmd
}

func oneScenario(_ *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usagef("scenario needs one name: %s", strings.Join(experiment.Scenarios, ", "))
	}
	p := experiment.Scenario{Name: args[0], Rounds: 1}
	if _, err := p.First(bench.DefaultConfig()); err != nil {
		return usagef("%v%s", err, didYouMean(args[0], experiment.Scenarios))
	}
	return nil
}
