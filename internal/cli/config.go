package cli

import (
	"fmt"
	"strings"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

// ConfigFlags adds --config and --print-config to cmd. It sets cmd.RunE to a function that applies the settings from
// the environment and the configuration file, checks them, and then calls run.
func (a *App) ConfigFlags(cmd *cobra.Command, run func() error) {
	file, printOnly := new(string), new(bool)
	Add(cmd.Flags(), setting.In(setting.General, setting.Table{
		{Name: "config", Value: file, Kind: setting.File, FlagOnly: true,
			Usage: "read settings from a YAML file; one 'flag-name: value' per line (see 'paxbench help settings')"},
		{Name: "print-config", Value: printOnly, FlagOnly: true,
			Usage: "print the effective settings as a --config file, and exit"},
	}))
	cmd.Flags().SortFlags = false
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if name := EnvName("config"); *file == "" {
			var err error
			if *file, err = ExpandHome(a.Getenv(name)); err != nil {
				return Usagef("environment variable %s: %v", name, err)
			}
		}
		from, err := resolve(cmd, a.Environ, *file)
		if err != nil {
			return err
		}
		if err := CheckRanges(cmd.Flags()); err != nil {
			return err
		}
		if *printOnly {
			a.Begin()
			return printConfig(a.Stdout(), cmd.Flags(), from)
		}
		return run()
	}
}

// ApplyFile sets the flags of cmd from a configuration file, which may have been written for a command with the flags
// other. It returns the settings that only that command has, unparsed.
func ApplyFile(cmd *cobra.Command, path string, other *pflag.FlagSet) (map[string]string, error) {
	from := sources{}
	left := map[string]string{}
	err := eachPair(path, func(key, line string, value *yaml.Node) error {
		switch {
		case isDefault(cmd.Flags(), key, line), isDefault(other, key, line):
			return nil
		case cmd.Flags().Lookup(key) != nil, other.Lookup(key) == nil:
			return fromPair(cmd.Flags(), key, value, from)
		}
		values, err := valuesOf(value)
		if err != nil {
			return fmt.Errorf("%s: %v", key, err)
		}
		left[key] = strings.Join(values, ",")
		return nil
	})
	return left, err
}
