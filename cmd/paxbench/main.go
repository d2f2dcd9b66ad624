// Command paxbench benchmarks and operates clusters of the Multi-Paxos engine. It starts a cluster, generates load,
// injects faults, checks that no acknowledged write was lost, and reports throughput and latency. Start with "paxbench
// run", which needs no arguments.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/env"
	"github.com/paxbench/paxbench/bench/experiment"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The help lists commands in the order in which newRoot adds them, with the most important first.
func init() { cobra.EnableCommandSorting = false }

func main() {
	os.Exit(execute(&app{in: os.Stdin, out: os.Stdout, err: os.Stderr, environ: os.Environ()}, os.Args[1:]))
}

// An app holds the standard streams and the environment that commands use. Tests replace the streams with buffers.
type app struct {
	in      io.Reader
	out     io.Writer // for results only
	err     io.Writer // for progress, logs and error messages
	environ []string
	ran     bool   // the command line was accepted and the command started its work
	begun   func() // optional hook that begin calls; tests use it to stop a command before it does any work

	// planned is an optional hook with which tests inspect what a command is about to measure. plan is nil for a single
	// run.
	planned func(c *runConfig, plan experiment.Plan)

	cmd      *cobra.Command   // the command that is being executed
	runFlags []*pflag.FlagSet // the flags of each run, for a command that makes several runs with different settings
	ignored  map[string]bool  // flags for which a "no effect" warning has already been printed

	fullHelp bool // help was requested with --help rather than -h

	incomplete atomic.Bool // an output file could not be written; the user has been warned
}

// getenv returns the value of an environment variable, or "" if it is not set.
func (a *app) getenv(name string) string {
	for _, entry := range a.environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// warnf prints a message on standard error.
func (a *app) warnf(format string, args ...any) {
	fmt.Fprintf(a.stderr(), "paxbench: "+format+"\n", args...)
}

// packageNames matches the package prefixes in error messages, such as "wal: ". They help a programmer but mean nothing
// to a user of the command, so they are removed.
var packageNames = regexp.MustCompile(`(^|: )(?:(?:bench|certs|client|engine|fault|foreign|host|kv|own|runner|snapshot|transport|wal): )+`)

// execute runs one command line and returns its exit code.
func execute(a *app, args []string) int {
	root := newRoot(a)
	root.SetArgs(args)
	a.fullHelp = slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--help") })
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		registerCompletions(root) // only on demand, because cobra keeps them in a global map forever
	}
	cmd, err := root.ExecuteC()
	code := exitCode(err, a.ran)
	if code == exitOK && a.incomplete.Load() {
		code = exitRuntime
	}
	var coded *codeError
	if err == nil || errors.As(err, &coded) && coded.err == nil {
		return code
	}
	text := packageNames.ReplaceAllString(strings.TrimLeft(strings.TrimPrefix(err.Error(), "paxbench"), ": "), "$1")
	fmt.Fprintf(a.stderr(), "paxbench: %s\n", text)
	if code == exitUsage {
		if cmd.HasParent() && cmd.Name() != "help" {
			fmt.Fprintf(a.stderr(), "See '%s --help' for usage.\n", cmd.CommandPath())
		} else {
			fmt.Fprintf(a.stderr(), "'paxbench help' lists the commands.\n")
		}
	}
	return code
}

func newRoot(a *app) *cobra.Command {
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
		Args:          noSuchCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			a.cmd = cmd
			known := []string{"config", "max-input-mib"} // the second is bounded.LimitVariable
			for _, sub := range commands(cmd.Root()) {
				known = append(known, settingNames(sub.Flags())...)
			}
			for _, warning := range unknownEnv(a.environ, known) {
				a.warnf("%s", warning)
			}
		},
	}
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.SetHelpFunc(a.help)
	root.Flags().Bool("version", false, "print the version, the commit and the Go release")
	root.Version = versionLine(env.Version())
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	group := func(title string, cmds ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, cmd := range cmds {
			cmd.GroupID = title
		}
		root.AddCommand(cmds...)
	}
	group("Measure:", newRun(a), newLoad(a), newCompare(a), newReplay(a), newSweep(a), newSearch(a), newFailover(a),
		newSystems(a), newMetastability(a), newScenario(a), newGroups(a), newProbe(a), newReport(a), newTrend(a),
		newVerify(a))
	group("Operate a cluster:", newServe(a), newKV(a), newStatus(a), newMembers(a), newTransfer(a), newSubscribe(a),
		newCert(a), newBackup(a), newRestore(a), newRefound(a), newWAL(a))
	root.AddCommand(newSim(a), newVersion(a), newFaultHelp(), newSettingsHelp())
	addCompletionCommand(root)
	// hidden commands
	root.AddCommand(newBenchmarks(a), newSlices(a), newChild(a, bench.GenerateCommand, bench.Generate),
		newChild(a, bench.PipePeerCommand, bench.PipePeer), newChild(a, bench.AgentCommand, bench.Agent))
	rejectUnknownHelpTopics(root)
	for _, cmd := range commands(root) {
		cmd.InitDefaultHelpFlag()
		adaptFlags(cmd.Flags())
	}
	return root
}

// commands returns cmd and all its descendants.
func commands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, commands(sub)...)
	}
	return all
}

// rejectUnknownHelpTopics makes "paxbench help X" a usage error if there is no command X. By default cobra prints the
// top-level help instead.
func rejectUnknownHelpTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	for _, help := range root.Commands() {
		if help.Name() != "help" {
			continue
		}
		help.Short, help.Long = "Show the full help for a command or topic", ""
		help.Run, help.RunE = nil, func(_ *cobra.Command, args []string) error {
			cmd, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return noSuchCommand(cmd, rest)
			}
			return cmd.Help()
		}
	}
}

func noSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	return usagef("unknown command %q%s", args[0], didYouMean(args[0], names))
}

// flagError converts an error from the flag parser into a usage error. For an unknown flag it suggests similar ones.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		name := unknown.GetSpecifiedName()
		dashes := "--"
		if unknown.GetSpecifiedShortnames() != "" {
			dashes, name = "-", name[:1]
		}
		return usagef("%s: unknown flag %s%s%s", cmd.CommandPath(), dashes, name,
			didYouMean(name, settingNames(cmd.Flags())))
	}
	return usagef("%s: %v", cmd.CommandPath(), explainFlagError(err))
}

// explainFlagError rewrites pflag's error for an invalid value as "--flag value: reason".
func explainFlagError(err error) error {
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &invalid) {
		return err
	}
	f := invalid.GetFlag()
	// Some parsers start their errors with the flag and the value. Don't print those twice.
	text := strings.TrimPrefix(invalid.Unwrap().Error(), "--")
	text = strings.TrimPrefix(text, fmt.Sprintf("%s %q: ", f.Name, invalid.GetValue()))
	return fmt.Errorf("--%s %s: %s", f.Name, invalid.GetValue(), text)
}

// begin marks the point where a command has validated its arguments and starts its work. An error without an explicit
// exit code is a usage error before this call and a runtime error after it.
func (a *app) begin() {
	a.ran = true
	a.warnIgnored()
	if a.begun != nil {
		a.begun()
	}
}
