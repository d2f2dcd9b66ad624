// This file is compiled into cmd/paxbench of each release and of the working tree. It adds the argument
// "list-commands", which prints every command and flag.

package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() {
	if len(os.Args) == 2 && os.Args[1] == "list-commands" {
		root := compatRoot(newRoot)
		root.InitDefaultHelpCmd()
		root.InitDefaultCompletionCmd()
		compatList(root.Name(), root)
		os.Exit(0)
	}
}

// compatRoot calls newRoot, whose parameter has a different type in each release.
func compatRoot[App any](newRoot func(*App) *cobra.Command) *cobra.Command { return newRoot(new(App)) }

func compatList(path string, cmd *cobra.Command) {
	fmt.Println("command", path)
	cmd.InheritedFlags() // merges the persistent flags into cmd.Flags()
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		for _, name := range append([]string{f.Name}, f.Annotations["alias"]...) {
			compatFlag(path+" --"+name, cmd.Flags().Lookup(name))
		}
	})
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			compatList(path+" "+name, sub)
		}
	}
}

func compatFlag(flag string, f *pflag.Flag) {
	fmt.Println("flag", flag)
	for _, choice := range strings.Split(f.Value.Type(), "|") { // one line each, so that a new choice is an addition
		fmt.Println("type", flag, choice)
	}
	if f.Shorthand != "" {
		fmt.Println("shorthand", flag, "-"+f.Shorthand)
	}
	if f.NoOptDefVal == "" {
		fmt.Println("argument", flag, "required")
	} else {
		fmt.Println("argument", flag, "optional")
	}
}
