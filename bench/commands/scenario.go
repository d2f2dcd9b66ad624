package commands

import (
	"cmp"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/bench/internal/rounds"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

func newScenario(a *app) *cobra.Command {
	p := &experiment.Scenario{}
	var long strings.Builder
	long.WriteString(`scenario demonstrates well-known Paxos situations on real processes. By default it runs two variants
of Multi-Paxos: independent instances (--mode basic), and a leader that prepares only once (--mode multi).
`)
	for _, name := range experiment.Scenarios {
		long.WriteString("\n  " + name + "\n    " + experiment.ScenarioWords[name] + ".\n")
	}
	long.WriteString("\nEach scenario chooses its own faults and load, and your flags override its other settings. " +
		"Every run reads back all acknowledged writes.\n\n" +
		"Exit codes: 0 the behaviour was observed, 5 safety violated, 6 it was not observed.")
	cmd := &cobra.Command{
		Use:   "scenario split-brain|holes|duel",
		Short: "Demonstrate split brain, log holes and duelling proposers",
		Long:  long.String(),
		Example: `  paxbench scenario duel
  paxbench scenario split-brain --nodes 5
  paxbench scenario holes --mode multi --rounds 8 --format json -o holes.json`,
		Args:      oneScenario,
		ValidArgs: experiment.Scenarios,
	}
	c := newExperiment(cmd, "scenario")
	cli.Common(cmd, "mode rounds nodes output format")
	fs := c.fs
	cli.Add(fs, setting.In("Scenario", setting.Table{
		{Name: "mode", Value: &c.Engine.Mode, Choices: []string{"multi", "basic"},
			Usage: "protocol variant (default: run both); multi has a stable leader that prepares once, and basic " +
				"lets every node propose and runs both phases for every slot"},
		{Name: "rounds", Value: &p.Rounds,
			Range: setting.Between(1, rounds.ScenarioMax, "leave it out for the scenario's default"),
			Usage: "number of faults to inject in a row; 0 for the scenario's default"},
	}))
	a.experiment(cmd, c, "the full record", func() (experiment.Plan, error) {
		if err := needsEngine("scenario", &c.Config); err != nil {
			return nil, err
		}
		p.Name, p.Chosen, p.Modes = fs.Arg(0), func(to *bench.Config) { copySettings(fs, to) },
			[]string{"multi", "basic"}
		if fs.Changed("mode") {
			p.Modes = []string{c.Engine.Mode}
		}
		p.Rounds = cmp.Or(p.Rounds, experiment.DefaultRounds(p.Name))
		if fs.Changed("fault") || fs.Changed("duration") && p.Name != experiment.Duel {
			return nil, cli.Usagef("scenario %s: the scenario determines --fault and --duration; use --rounds", p.Name)
		}
		if fs.Changed("slo") {
			return nil, cli.Usagef("scenario: --slo cannot be used, because a scenario has its own verdict; use " +
				"'paxbench run --fault' to check an objective")
		}
		return p, nil
	})
	fs.Lookup("mode").DefValue = ""
	cli.Lookup(fs, "isolate").Ignored = nil
	cli.Lookup(fs, "arrival").Ignored = setting.When(func(f setting.Flags) bool {
		return f.Arg(0) != "holes" && c.Load.Rate == 0
	}, cli.Lookup(fs, "arrival").Ignored[0].Why)
	cli.Lookup(fs, "backoff").Ignored = append(
		setting.When(func(f setting.Flags) bool { return f.Arg(0) == "duel" }, "duel tries every kind of backoff"),
		setting.When(func(f setting.Flags) bool { return f.Changed("mode") && c.Engine.Mode == "multi" },
			"it applies to --mode basic")...)
	cli.HideFlags(fs, hostSettings...)
	cli.HideFlags(fs, "fault", "slo")
	return cmd
}

func oneScenario(_ *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("scenario needs one name: %s", strings.Join(experiment.Scenarios, ", "))
	}
	p := experiment.Scenario{Name: args[0], Rounds: 1}
	if _, err := p.First(bench.DefaultConfig()); err != nil {
		return cli.Usagef("%v%s", err, cli.DidYouMean(args[0], experiment.Scenarios))
	}
	return nil
}
