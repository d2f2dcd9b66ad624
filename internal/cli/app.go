// Package cli holds what all commands share: flags and their sources, help, output, signals and exit codes.
package cli

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/atomic"
)

// The help lists commands in the order in which NewRoot adds them, with the most important first.
func init() { cobra.EnableCommandSorting = false }

// An App holds the standard streams and the environment that commands use. Tests replace the streams with buffers.
type App struct {
	In      io.Reader
	Out     io.Writer // for results only
	Err     io.Writer // for progress, logs and error messages
	Environ []string
	ran     bool   // the command line was accepted and the command started its work
	Begun   func() // optional hook that Begin calls; tests use it to stop a command before it does any work

	Cmd      *cobra.Command   // the command that is being executed
	RunFlags []*pflag.FlagSet // the flags of each run, for a command that makes several runs with different settings
	ignored  []string         // flags for which a "no effect" warning has already been printed

	fullHelp bool // help was requested with --help rather than -h

	Incomplete atomic.Bool // an output file could not be written; the user has been warned
}

// Getenv returns the value of an environment variable, or "" if it is not set.
func (a *App) Getenv(name string) string {
	for _, entry := range a.Environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// Warnf prints a message on standard error.
func (a *App) Warnf(format string, args ...any) {
	fmt.Fprintf(a.Stderr(), "paxbench: "+format+"\n", args...)
}

// Execute runs one command line and returns its exit code.
func (a *App) Execute(root *cobra.Command, args []string) int {
	root.SetArgs(args)
	a.fullHelp = slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--help") })
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		registerCompletions(root) // only on demand, because cobra keeps them in a global map forever
	}
	cmd, err := root.ExecuteC()
	code := ExitCode(err, a.ran)
	if code == ExitOK && a.Incomplete.Load() {
		code = ExitRuntime
	}
	var coded *CodeError
	if err == nil || errors.As(err, &coded) && coded.err == nil {
		return code
	}
	text := render.WithoutPackages(strings.TrimLeft(strings.TrimPrefix(err.Error(), "paxbench"), ": "))
	fmt.Fprintf(a.Stderr(), "paxbench: %s\n", asTyped(text, cmd.Flags(), args))
	if code == ExitUsage {
		if cmd.HasParent() && cmd.Name() != "help" {
			fmt.Fprintf(a.Stderr(), "See '%s --help' for usage.\n", cmd.CommandPath())
		} else {
			fmt.Fprintf(a.Stderr(), "'paxbench help' lists the commands.\n")
		}
	}
	return code
}

// asTyped rewrites the flags in a message with the older names that args use, so that the user recognizes them.
func asTyped(text string, flags *pflag.FlagSet, args []string) string {
	for _, arg := range args {
		typed, _, _ := strings.Cut(arg, "=")
		if f := flags.Lookup(strings.TrimPrefix(typed, "--")); f != nil && strings.HasPrefix(typed, "--") {
			text = regexp.MustCompile("--"+f.Name+`([^-\w]|$)`).ReplaceAllString(text, typed+"$1")
		}
	}
	return text
}

// A Group is a list of commands under one title in the help. Commands without a title are listed last.
type Group struct {
	Title    string
	Commands []*cobra.Command
}

// NewRoot returns the command paxbench with the given subcommands.
func (a *App) NewRoot(groups ...Group) *cobra.Command {
	root := &cobra.Command{
		Use:   "paxbench",
		Short: "Benchmark of a batched, pipelined Multi-Paxos engine",
		Long: `paxbench starts clusters of real processes, generates load, injects faults, checks that no acknowledged
write was lost or executed twice, and reports throughput and latency.

Start with 'paxbench run'. It needs no arguments and takes less than a minute.

Exit codes: 0 ok, 1 runtime error, 2 usage error, 3 SLO missed, 4 regression, 5 safety violated, 6 invalid
measurement, 7 something needs attention, 8 the cluster accepts no writes, 9 no such key or value, 130 interrupted.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          NoSuchCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.Cmd = cmd
			return a.checkEnv(cmd)
		},
	}
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.SetHelpFunc(a.help)
	Add(root.Flags(), setting.Table{{Name: "version", Value: new(bool),
		Usage: "print the version, the commit and the Go release"}})
	root.Version = VersionLine(machine.BuildVersion())
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	for _, g := range groups {
		if g.Title != "" {
			root.AddGroup(&cobra.Group{ID: g.Title, Title: g.Title})
		}
		for _, cmd := range g.Commands {
			cmd.GroupID = g.Title
			root.AddCommand(cmd)
		}
	}
	root.AddCommand(newVersion(a), newSettingsHelp())
	addCompletionCommand(root)
	rejectUnknownHelpTopics(root)
	for _, cmd := range Commands(root) {
		cmd.InitDefaultHelpFlag()
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, ours := f.Value.(*Value); !ours {
				f.Value = cobraSwitch{f.Value}
			}
		})
	}
	return root
}

// Commands returns cmd and all its descendants.
func Commands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, Commands(sub)...)
	}
	return all
}

// rejectUnknownHelpTopics makes "paxbench help X" a usage error if there is no command X. By default cobra prints the
// top-level help instead.
func rejectUnknownHelpTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Short, help.Long = "Show the full help for a command or topic", ""
	help.Run, help.RunE = nil, func(_ *cobra.Command, args []string) error {
		cmd, rest, err := root.Find(args)
		if err != nil || len(rest) > 0 {
			return NoSuchCommand(cmd, rest)
		}
		return cmd.Help()
	}
}

func NoSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	return Usagef("unknown command %q%s", args[0], DidYouMean(args[0], names))
}

// flagError converts an error from the flag parser into a usage error. For an unknown flag it suggests similar ones.
func flagError(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := unknown.GetSpecifiedName()
		dashes := "--"
		if unknown.GetSpecifiedShortnames() != "" {
			dashes, name = "-", name[:1]
		}
		return Usagef("%s: unknown flag %s%s%s", cmd.CommandPath(), dashes, name,
			DidYouMean(name, SettingNames(cmd.Flags())))
	}
	return Usagef("%s: %v", cmd.CommandPath(), ExplainFlagError(err))
}

// ExplainFlagError rewrites pflag's error for an invalid value as "--flag value: reason".
func ExplainFlagError(err error) error {
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &invalid) {
		return err
	}
	f := invalid.GetFlag()
	if errors.Is(err, errLoginInAddress) || f.Name == "system-option" { // the value may be a mistyped secret
		return fmt.Errorf("--%s: %w", f.Name, invalid.Unwrap())
	}
	// Some parsers start their errors with the flag and the value. Don't print those twice.
	text := strings.TrimPrefix(invalid.Unwrap().Error(), "--")
	text = strings.TrimPrefix(text, fmt.Sprintf("%s %q: ", f.Name, invalid.GetValue()))
	return fmt.Errorf("--%s %s: %s", f.Name, invalid.GetValue(), text)
}

// Begin marks the point where a command has validated its arguments and starts its work. An error without an explicit
// exit code is a usage error before this call and a runtime error after it.
func (a *App) Begin() {
	a.ran = true
	a.warnIgnored()
	if a.Begun != nil {
		a.Begun()
	}
}
