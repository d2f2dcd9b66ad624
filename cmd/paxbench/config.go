package main

import (
	"cmp"

	"github.com/spf13/cobra"
)

// configFlags adds --config and --print-config to cmd. It sets cmd.RunE to a function that applies the settings from
// the environment and the configuration file, checks them, and then calls run.
func configFlags(cmd *cobra.Command, a *app, run func() error) {
	file := cmd.Flags().String("config", "", "YAML file of settings, one 'flag-name: value' per line")
	printOnly := cmd.Flags().Bool("print-config", false, "print the effective settings as a --config file and end")
	cmd.Flags().SortFlags = false
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		from, err := resolve(cmd.Flags(), a.environ, cmp.Or(*file, a.getenv(envName("config"))))
		if err != nil {
			return err
		}
		if err := checkBounds(cmd.Flags()); err != nil {
			return err
		}
		if *printOnly {
			a.begin()
			return printConfig(a.out, cmd.Flags(), from)
		}
		return run()
	}
}
