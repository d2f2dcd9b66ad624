package commands

import (
	"fmt"
	"slices"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/pflag"
)

// This file converts between run settings and command-line arguments, for commands such as compare and sweep that start
// runs with varying settings.

// runSettings returns a new flag set with the settings of a run at their defaults.
func runSettings() *pflag.FlagSet {
	fs, defaults := pflag.NewFlagSet("", pflag.ContinueOnError), bench.DefaultConfig()
	cli.Add(fs, runTable(&defaults))
	return fs
}

// settingArgs returns the run settings that were set in fs, from any source, as command-line arguments. It omits the
// flags named in leave.
func settingArgs(fs *pflag.FlagSet, leave ...string) []string {
	known := runSettings()
	return changedArgs(fs, func(name string) bool { return known.Lookup(name) != nil && !slices.Contains(leave, name) })
}

// changedArgs returns the flags that were set in fs and that keep accepts, as command-line arguments.
func changedArgs(fs *pflag.FlagSet, keep func(name string) bool) (args []string) {
	fs.VisitAll(func(f *pflag.Flag) {
		if !f.Changed || !keep(f.Name) {
			return
		}
		for _, v := range cli.Of(f).Texts() {
			args = append(args, "--"+f.Name+"="+v)
		}
	})
	return args
}

// copySettings copies the run settings that were set in fs into to. It skips repeatable flags.
func copySettings(fs *pflag.FlagSet, to *bench.Config) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cli.Add(flags, runTable(to))
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed && !cli.Of(f).Repeated() && flags.Lookup(f.Name) != nil {
			_ = flags.Set(f.Name, f.Value.String()) // cannot fail: the value has been parsed before
		}
	})
}

// parseSettings parses and validates args as the run command would. If common is true, the load has the defaults for
// other systems, whichever system args name. The flags in overrides replace those in args, even if they are lists.
func parseSettings(args []string, common bool, overrides ...string) (*pflag.FlagSet, *bench.Config, error) {
	c := bench.DefaultConfig()
	c.Name = "run"
	return parseInto(&c, runTable(&c), args, common, overrides)
}

// parseLoadSettings is like parseSettings for the load command.
func parseLoadSettings(args []string, common bool, overrides ...string) (*pflag.FlagSet, *bench.Config, error) {
	c := bench.DefaultConfig()
	c.Name = "load"
	c.Cluster = bench.Remote
	return parseInto(&c, loadTable(&c), args, common, overrides)
}

func parseInto(c *bench.Config, settings setting.Table, args []string, common bool,
	overrides []string) (*pflag.FlagSet, *bench.Config, error) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.Usage = func() {}
	cli.Add(fs, settings)
	for _, args := range [][]string{args, overrides} {
		cli.Override(fs)
		if err := fs.Parse(args); err != nil {
			return nil, nil, cli.ExplainFlagError(err)
		}
		if fs.NArg() > 0 {
			return nil, nil, fmt.Errorf("%q is not a flag; give flags of the run command, as in '--window 8'",
				fs.Arg(0))
		}
	}
	if common {
		useCommonLoad(fs, c)
	}
	deriveSettings(fs, c)
	return fs, c, c.Validate()
}
