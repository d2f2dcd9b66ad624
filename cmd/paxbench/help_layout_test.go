package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func allCommands() []*cobra.Command { return cli.Commands(newRoot(&cli.App{Err: &bytes.Buffer{}})) }

// commandLine returns the arguments that select cmd, followed by more.
func commandLine(cmd *cobra.Command, more ...string) []string {
	return append(strings.Fields(cmd.CommandPath())[1:], more...)
}

// TestEveryFlagHasAGroup fails if a flag of a large command is in no section of the help.
func TestEveryFlagHasAGroup(t *testing.T) {
	t.Parallel()
	const ungroupedMax = 10
	for _, cmd := range allCommands() {
		_, help, _ := call(nil, commandLine(cmd, "--help")...)
		if _, rest, ok := strings.Cut(help, "\nFlags:\n"); ok && len(cli.VisibleFlags(cmd)) > ungroupedMax {
			t.Errorf("%s: these flags have no section:\n%s", cmd.CommandPath(), rest)
		}
	}
}

// TestTwoLevelsOfHelp checks for every command that -h fits a screen of 30 lines and 100 columns, and that --help and
// the help command show every flag and subcommand exactly once.
func TestTwoLevelsOfHelp(t *testing.T) {
	t.Parallel()
	for _, cmd := range allCommands() {
		path := cmd.CommandPath()
		code, brief, errs := call(nil, commandLine(cmd, "-h")...)
		if lines := strings.Count(brief, "\n"); code != exitOK || lines > 30 ||
			!strings.Contains(brief, path+" --help") {
			t.Errorf("%s -h: exit %d, %d lines:\n%s%s", path, code, lines, brief, errs)
		}
		for line := range strings.SplitSeq(brief, "\n") {
			if len(line) > 100 {
				t.Errorf("%s -h: line has %d columns: %s", path, len(line), line)
			}
		}
		_, full, _ := call(nil, commandLine(cmd, "--help")...)
		if _, same, _ := call(nil, append([]string{"help"}, commandLine(cmd)...)...); same != full {
			t.Errorf("%s: --help and the help command differ:\n%s\n%s", path, full, same)
		}
		if !cmd.Runnable() {
			continue
		}
		_, lists, _ := strings.Cut(full, "\nUsage: ")
		lists = strings.NewReplacer("[=", " ", "\n", " \n").Replace(lists)
		for _, name := range cli.ListedFlags(cmd) {
			label := "\n      --" + name + " "
			if short := cmd.Flags().Lookup(name).Shorthand; short != "" {
				label = "\n  -" + short + ", --" + name + " "
			}
			if n := strings.Count(lists, label); n != 1 {
				t.Errorf("%s --help lists --%s %d times", path, name, n)
			}
		}
		for _, sub := range cmd.Commands() {
			if listed := strings.Count(lists, "\n  "+sub.Name()+" ") == 1; listed == sub.Hidden {
				t.Errorf("%s --help: subcommand %s: listed %t, hidden %t", path, sub.Name(), listed, sub.Hidden)
			}
		}
	}
}

// completions returns the candidates that a shell would get for the last argument.
func completions(args ...string) []string {
	_, out, _ := call(nil, append([]string{cobra.ShellCompNoDescRequestCmd}, args...)...)
	lines := strings.Fields(out)
	return lines[:len(lines)-1] // the last line is the directive
}

// TestCompletion checks that a flag with a fixed set of values completes to exactly those, and that every other
// suggested value is accepted by its flag.
func TestCompletion(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"run --mode ":             "multi basic fast",
		"scenario duel --mode ":   "multi basic",
		"run --format j":          "json junit",
		"run --read-mode ":        "quorum log lease stale",
		"run --fault p":           "power power-loss pause partition",
		"run --fault kill:fol":    "kill:follower kill:followers",
		"run --fault restart:l":   "restart:leader",
		"run --fault power:":      "",
		"failover --fault slow-":  "slow-link slow-fsync",
		"compare --gate p99,thr":  "p99,throughput",
		"cert --clients read,a":   "read,admin",
		"sweep --vary win":        "window=",
		"sim --explore li":        "list",
		"members pro":             "promote",
		"scenario d":              "duel",
		"wal inspect --format te": "text",
		"comp":                    "compare completion",
	} {
		if got := strings.Join(completions(strings.Split(line, " ")...), " "); got != want {
			t.Errorf("%q completes to %q, want %q", line, got, want)
		}
	}
	kinds := completions("run", "--fault", "")
	if errs := accept("failover", "--fault", "no-such-kind"); !strings.Contains(errs, strings.Join(kinds, ", ")+" (") {
		t.Errorf("completion offers the fault kinds %v, but the parser says: %v", kinds, errs)
	}
	for _, cmd := range allCommands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			values, _ := cli.CompleteFlag(f, "")
			if kind := f.Value.Type(); strings.Contains(kind, "|") && f.Name != "conflict" &&
				kind != strings.Join(values, "|") {
				t.Errorf("%s --%s %s completes to %v", cmd.CommandPath(), f.Name, kind, values)
			}
			for _, v := range values {
				if err := cli.Of(f).Replace(v); err != nil && f.Name != "fault" && f.Name != "vary" {
					// those two are prefixes
					t.Errorf("%s --%s completes to %q, which it rejects: %v", cmd.CommandPath(), f.Name, v, err)
				}
			}
		})
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if code, out, errs := call(nil, "completion", shell); code != exitOK || !strings.Contains(out, "__complete") {
			t.Errorf("completion %s: exit %d: %s", shell, code, errs)
		}
	}
	if code, _, errs := call(nil, "completion", "bsh"); code != exitUsage || !strings.Contains(errs, `"bash"`) {
		t.Errorf("completion bsh: exit %d: %s", code, errs)
	}
}

// TestHelpBeginsWithTheCommonCase checks that experiments and flags that only teach do not crowd out what most users need.
func TestHelpBeginsWithTheCommonCase(t *testing.T) {
	t.Parallel()
	_, root, _ := call(nil, "--help")
	first, _, _ := strings.Cut(root, "\nExperiments")
	if !strings.Contains(first, "\n  report ") || strings.Contains(first, "\n  failover ") {
		t.Errorf("the help begins with:\n%s", first)
	}
	for command, want := range map[string]bool{"run": true, "load": false, "sweep": false, "compare": false} {
		if _, help, _ := call(nil, command, "--help"); strings.Contains(help, "  --conflict ") != want {
			t.Errorf("%s --help lists --conflict: %v", command, !want)
		}
	}
}
