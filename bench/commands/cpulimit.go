package commands

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/experiment"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/setting"
)

// checkCPULimit refuses an experiment if this process may not limit its nodes. Otherwise each run would fail on its own,
// and a comparison would take that for a crash of the side.
func checkCPULimit(ctx context.Context, plan experiment.Plan, first bench.Config) error {
	runs := []*bench.Config{&first}
	switch p := plan.(type) {
	case *experiment.Comparison:
		runs = append(runs, &p.Sides[1].Settings)
	case *experiment.Sweep:
		for i := range p.Points {
			runs = append(runs, &p.Points[i].Config)
		}
	}
	for _, c := range runs {
		if c.CPULimit == 0 || len(c.Hosts) > 0 {
			continue
		}
		if err := c.Check(ctx); errors.As(err, new(*machine.CPUGroupError)) {
			return err
		}
		break // the runs report other problems themselves
	}
	return nil
}

// withCommandLine completes the command that a refusal of --cpu-limit ends with.
func withCommandLine(err error) error {
	if refusal, ok := errors.AsType[*machine.CPUGroupError](err); !ok || refusal.Launcher == "" {
		return err
	}
	var args []string
	for _, arg := range os.Args {
		args = append(args, setting.HideSecret(arg))
	}
	if program, err := os.Executable(); err == nil {
		args[0] = program // sudo has its own PATH
	}
	return fmt.Errorf("%w %s", err, cli.Quoted(args))
}
