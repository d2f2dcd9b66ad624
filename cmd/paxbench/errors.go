package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Exit codes: the contract of the command line.
const (
	exitOK          = 0
	exitRuntime     = 1
	exitUsage       = 2
	exitSLO         = 3
	exitRegression  = 4
	exitViolated    = 5
	exitInvalid     = 6
	exitAttention   = 7 // status: the cluster works, and something needs attention
	exitNoWrites    = 8 // status: the cluster accepts no writes
	exitInterrupted = 130
)

// codeError is an error with an exit code of its own. A nil err exits without a message: the report has said it.
type codeError struct {
	code int
	err  error
}

func (e *codeError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit %d", e.code)
	}
	return e.err.Error()
}

func (e *codeError) Unwrap() error { return e.err }

// usagef is a mistake of the caller: exit 2.
func usagef(format string, args ...any) error {
	return &codeError{exitUsage, fmt.Errorf(format, args...)}
}

// noArgs refuses arguments. Cobra's own check would call them unknown commands.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := ""
	cmd.Flags().Visit(func(f *pflag.Flag) { // a flag whose value may be left out, as in --watch 5s
		if f.NoOptDefVal != "" && f.Value.Type() != "bool" {
			hint = fmt.Sprintf("; to give it to --%s write --%[1]s=%s", f.Name, args[0])
		}
	})
	return usagef("%s takes no argument, got %q%s", cmd.CommandPath(), args[0], hint)
}

// oneArg demands exactly one argument, which what describes.
func oneArg(what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return usagef("%s needs %s; there are %d", cmd.Name(), what, len(args))
		}
		return nil
	}
}

// exitCode gives the code of an error from a command. ran says that the command line was understood.
func exitCode(err error, ran bool) int {
	var coded *codeError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &coded):
		return coded.code
	case !ran:
		return exitUsage
	}
	return exitRuntime
}

// didYouMean names the known words that begin with what was typed, or those nearest to it; "" if none is near.
func didYouMean(typed string, known []string) string {
	all := &cobra.Command{}
	for _, word := range known {
		all.AddCommand(&cobra.Command{Use: word, Run: func(*cobra.Command, []string) {}})
	}
	for all.SuggestionsMinimumDistance <= (len(typed)+1)/2 {
		var near []string
		for _, word := range all.SuggestionsFor(typed) {
			if word = strconv.Quote(word); !slices.Contains(near, word) {
				near = append(near, word)
			}
		}
		if near != nil {
			return "; did you mean " + strings.Join(near[:min(len(near), 3)], " or ") + "?"
		}
		all.SuggestionsMinimumDistance++
	}
	return ""
}
