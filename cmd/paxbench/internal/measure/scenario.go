package measure

import (
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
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
	fs := c.fs
	fs.IntVar(&p.Rounds, "rounds", 0, "number of faults to inject in a row; 0 for the scenario's default")
	a.experiment(cmd, c, "write the full record to this file, as JSON", func() (experiment.Plan, error) {
		if err := needsEngine("scenario", &c.Config); err != nil {
			return nil, err
		}
		p.Name, p.Chosen, p.Modes = fs.Arg(0), func(to *bench.Config) { copySettings(fs, to) },
			[]string{"multi", "basic"}
		if fs.Changed("mode") {
			p.Modes = []string{c.Engine.Mode}
		}
		if p.Rounds == 0 {
			p.Rounds = experiment.DefaultRounds(p.Name)
		}
		if fs.Changed("fault") || fs.Changed("duration") && p.Name != experiment.Duel {
			return nil, cli.Usagef("scenario %s: the scenario determines --fault and --duration; use --rounds", p.Name)
		}
		if fs.Changed("slo") {
			return nil, cli.Usagef("scenario: --slo cannot be used, because a scenario has its own verdict; use 'paxbench " +
				"run --fault' to check an objective")
		}
		return p, nil
	})
	mode := fs.Lookup("mode")
	mode.Value, mode.DefValue = &cli.Choice{Value: &c.Engine.Mode, Choices: []string{"multi", "basic"}}, ""
	mode.Usage = "protocol variant (default: run both); multi has a stable leader that prepares once, and basic " +
		"lets every node propose and runs both phases for every slot"
	cli.HideFlags(fs, "system", "system-option", "hosts", "load-hosts", "ssh", "host-dir")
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
