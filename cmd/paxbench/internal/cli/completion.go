package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/compare"
	"github.com/paxbench/paxbench/engine/sim/explore"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addCompletionCommand adds cobra's completion command to root, with our help text and error handling.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	cmd, _, _ := root.Find([]string{"completion"})
	cmd.Short = "Print a script that sets up tab completion in your shell"
	cmd.Long = `completion prints a script that makes your shell complete commands, flags and values such as those of --mode,
--fault and --format. paxbench must be in your PATH. Load the script from your shell's startup file:

  bash  source <(paxbench completion bash)
  zsh   source <(paxbench completion zsh)
  fish  paxbench completion fish | source

For bash, the bash-completion package must be installed.`
	cmd.Args = NoSuchCommand
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
}

// registerCompletions tells cobra how to complete the value of every flag.
func registerCompletions(root *cobra.Command) {
	for _, cmd := range Commands(root) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			// This only fails if the flag is unknown or already registered.
			_ = cmd.RegisterFlagCompletionFunc(f.Name,
				func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
					values, directive := CompleteFlag(f, typed)
					return slices.DeleteFunc(values, func(v string) bool { return !strings.HasPrefix(v, typed) }),
						directive
				})
		})
	}
}

// freeFormValues lists typical values of the flags whose values cannot be enumerated.
var freeFormValues = map[string][]string{
	"fsync":     {"always", "interval=10ms", "never"},
	"system":    {"paxbench", "etcd", "nats", "zookeeper"},
	"learn":     {"one", "all", "set:2"},
	"quorum":    {"majority"},
	"auxiliary": {"none"},
	"conflict":  {"off"},
	"dist":      {"uniform", "zipf", "hotspot"},
}

// CompleteFlag returns the shell completions for the value of flag f. typed is the text that the user has entered so
// far. The caller may modify the returned slice.
func CompleteFlag(f *pflag.Flag, typed string) ([]string, cobra.ShellCompDirective) {
	const (
		whole   = cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
		partial = whole | cobra.ShellCompDirectiveNoSpace // the user may continue the value
	)
	if p, ok := f.Value.(PathValue); ok {
		if p.Kind == "dir" {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
	if v, ok := f.Value.(interface{ values() []string }); ok && v.values() != nil {
		return slices.Clone(v.values()), whole
	}
	var values []string
	switch {
	case f.Name == "fault":
		return completeFault(typed), partial
	case f.Name == "gate":
		return completeList(typed, compare.TimeNames()), partial
	case f.Name == "systems" || f.Name == "parts" || f.Name == "faults":
		return completeList(typed, strings.Split(f.DefValue, ",")), partial
	case f.Name == "explore-only":
		return completeList(typed, explore.Properties()), partial
	case f.Value.Type() == "roles":
		for r := certs.Read; r <= certs.Admin; r++ {
			values = append(values, r.String())
		}
		return append(completeList(typed, values), "none"), partial
	case f.Name == "explore":
		for _, s := range explore.Scopes() {
			values = append(values, s.Name)
		}
		return append(values, "list"), whole
	case f.Name == "vary":
		return slices.Clone(f.Annotations["complete"]), partial
	}
	return slices.Clone(freeFormValues[f.Name]), whole
}

// completeList completes the last element of a comma-separated list.
func completeList(typed string, names []string) (values []string) {
	done := typed[:strings.LastIndex(typed, ",")+1]
	for _, name := range names {
		if !slices.Contains(strings.Split(done, ","), name) {
			values = append(values, done+name)
		}
	}
	return values
}

// completeFault completes the kind of a fault, and after a colon its target. It takes the names from the fault help,
// which is generated from the parser's tables.
func completeFault(typed string) (values []string) {
	var help strings.Builder
	_ = cluster.WriteFaultHelp(&help) // writing to a strings.Builder cannot fail
	kinds := regexp.MustCompile(`(?m)^  ([a-z-]+)(:[a-z]+[:@\[])?\S*at\[?\+duration`).FindAllStringSubmatch(help.String(), -1)
	targets := regexp.MustCompile(`(?m)^  ([a-z]+)$`).FindAllStringSubmatch(help.String(), -1)
	for _, m := range kinds {
		kind, takesTarget := m[1], m[2] != ""
		if !strings.Contains(typed, ":") {
			values = append(values, kind)
		} else if takesTarget {
			for _, target := range targets {
				values = append(values, kind+":"+target[1])
			}
		}
	}
	return values
}
