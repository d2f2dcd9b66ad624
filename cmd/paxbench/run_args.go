package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/bench"
	"github.com/spf13/pflag"
)

// This file converts between run settings and command-line arguments, for commands such as compare and sweep that start
// runs with varying settings.

// runSettings returns a new flag set with the settings of a run at their defaults.
func runSettings() *pflag.FlagSet {
	fs, defaults := pflag.NewFlagSet("", pflag.ContinueOnError), bench.DefaultConfig()
	settingFlags(fs, &defaults)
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
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			args = append(args, "--"+f.Name+"="+v)
		}
	})
	return args
}

// copySettings copies the run settings that were set in fs into to. It skips repeatable flags.
func copySettings(fs *pflag.FlagSet, to *bench.Config) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	settingFlags(flags, to)
	fs.VisitAll(func(f *pflag.Flag) {
		if _, list := f.Value.(pflag.SliceValue); f.Changed && !list && flags.Lookup(f.Name) != nil {
			_ = flags.Set(f.Name, f.Value.String()) // cannot fail: the value has been parsed before
		}
	})
}

// parseSettings parses and validates args as the run command would. If common is true, the load has the defaults for
// other systems, whichever system args name.
func parseSettings(args []string, common bool) (*pflag.FlagSet, *bench.Config, error) {
	c := bench.DefaultConfig()
	c.Name = "run"
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.Usage = func() {}
	settingFlags(fs, &c)
	if err := fs.Parse(args); err != nil {
		return nil, nil, explainFlagError(err)
	}
	if fs.NArg() > 0 {
		return nil, nil, fmt.Errorf("%q is not a flag; give flags of the run command, as in '--window 8'", fs.Arg(0))
	}
	if common {
		useCommonLoad(fs, &c)
	}
	deriveSettings(fs, &c)
	return fs, &c, c.Validate()
}

// words splits line into arguments as a shell would: at whitespace, except inside single or double quotes.
func words(line string) ([]string, error) {
	var out []string
	var word strings.Builder
	quote, inside := rune(0), false
	for _, c := range line {
		switch {
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(c)
		case c == '\'' || c == '"':
			quote, inside = c, true
		case c == ' ' || c == '\t' || c == '\n':
			if inside {
				out = append(out, word.String())
				word.Reset()
				inside = false
			}
		default:
			word.WriteRune(c)
			inside = true
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("a quote is not closed")
	}
	if inside {
		out = append(out, word.String())
	}
	return out, nil
}

// plainEnv returns environ without the PAXBENCH_ variables. Child processes receive those settings as arguments
// instead.
func plainEnv(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ),
		func(entry string) bool { return strings.HasPrefix(entry, envPrefix) })
}
