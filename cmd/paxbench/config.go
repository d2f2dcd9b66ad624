package main

import (
	"github.com/spf13/cobra"
)

// configFlags adds --config and --print-config to cmd. It sets cmd.RunE to a function that applies the settings from
// the environment and the configuration file, checks them, and then calls run.
func configFlags(cmd *cobra.Command, a *app, run func() error) {
	file := cmd.Flags().String("config", "",
		"read settings from a YAML file; one 'flag-name: value' per line (see 'paxbench help settings')")
	printOnly := cmd.Flags().Bool("print-config", false,
		"print the effective settings as a --config file, and exit")
	cmd.Flags().SortFlags = false
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if name := envName("config"); *file == "" {
			var err error
			if *file, err = expandHome(a.getenv(name)); err != nil {
				return usagef("environment variable %s: %v", name, err)
			}
		}
		from, err := resolve(cmd, a.environ, *file)
		if err != nil {
			return err
		}
		if err := checkBounds(cmd.Flags()); err != nil {
			return err
		}
		if *printOnly {
			a.begin()
			return printConfig(a.stdout(), cmd.Flags(), from)
		}
		return run()
	}
}
