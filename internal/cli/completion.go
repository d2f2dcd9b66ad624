package cli

import (
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addCompletionCommand adds cobra's completion command to root, with our help text and error handling.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	cmd, _, _ := root.Find([]string{"completion"})
	cmd.Short = "Print a script that sets up tab completion in your shell"
	cmd.Long = `completion prints a script that makes your shell complete commands, flags and the values of flags such as --mode,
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

// CompleteFlag returns the shell completions for the value of flag f. typed is the text that the user has entered so
// far. The caller may modify the returned slice.
func CompleteFlag(f *pflag.Flag, typed string) ([]string, cobra.ShellCompDirective) {
	const (
		whole   = cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
		partial = whole | cobra.ShellCompDirectiveNoSpace // the user may continue the value
	)
	switch v := Of(f); {
	case v.Kind == setting.Dir:
		return nil, cobra.ShellCompDirectiveFilterDirs
	case v.Kind == setting.File:
		return nil, cobra.ShellCompDirectiveDefault
	case v.Complete != nil:
		return v.Complete(typed), partial
	case v.List && v.Suggest != nil:
		return completeList(typed, v.Suggest), partial
	default:
		return slices.Concat(v.Choices, v.Suggest), whole
	}
}

// completeList completes the last element of a comma-separated list.
func completeList(typed string, names []string) (values []string) {
	done := typed[:strings.LastIndex(typed, ",")+1]
	for _, name := range names {
		if !slices.Contains(strings.Split(done, ","), name) && (name != "none" || done == "") {
			values = append(values, done+name)
		}
	}
	return values
}
