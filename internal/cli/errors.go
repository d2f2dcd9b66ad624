package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Exit codes. Scripts depend on them, so they never change.
const (
	ExitOK          = 0
	ExitRuntime     = 1
	ExitUsage       = 2
	ExitSLO         = 3
	ExitRegression  = 4
	ExitViolated    = 5
	ExitInvalid     = 6
	ExitAttention   = 7 // from status: the cluster works, but something needs attention
	ExitNoWrites    = 8 // from status: the cluster does not accept writes
	ExitNoMatch     = 9 // from kv: the key has no value, or not the expected one
	ExitInterrupted = 130
)

// A CodeError is an error that carries an exit code. If err is nil, no message is printed, because the report has
// already explained the outcome.
type CodeError struct {
	code int
	err  error
}

func (e *CodeError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit %d", e.code)
	}
	return e.err.Error()
}

func (e *CodeError) Unwrap() error { return e.err }

// Exit returns an error that makes the command exit with code. err may be nil.
func Exit(code int, err error) error { return &CodeError{code, err} }

// Usagef returns a usage error, which exits with code 2.
func Usagef(format string, args ...any) error {
	return Exit(ExitUsage, fmt.Errorf(format, args...))
}

// NoArgs rejects positional arguments. It replaces cobra.NoArgs, which would report them as unknown commands.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := ""
	cmd.Flags().Visit(func(f *pflag.Flag) {
		// in "--watch 5s" the 5s becomes an argument, because the flag's value is optional
		_, isBool := boolWords[strings.ToLower(args[0])]
		if f.NoOptDefVal != "" && isBool == (f.Value.Type() == "bool") {
			hint = fmt.Sprintf("; to pass it to --%s, write --%[1]s=%s", f.Name, args[0])
		}
	})
	return Usagef("%s takes no argument, got %q%s", cmd.CommandPath(), args[0], hint)
}

// OneArg requires exactly one positional argument. The error message describes the argument as what.
func OneArg(what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return Usagef("%s needs %s, got %d arguments", cmd.Name(), what, len(args))
		}
		return nil
	}
}

// SomeArgs requires at least one positional argument. The error message describes the arguments as what.
func SomeArgs(what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usagef("%s needs %s", cmd.Name(), what)
		}
		return nil
	}
}

// ExitCode returns the exit code for a command's error. ran is true if the command line was accepted and the command
// started its work.
func ExitCode(err error, ran bool) int {
	var coded *CodeError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &coded):
		return coded.code
	case !ran:
		return ExitUsage
	}
	return ExitRuntime
}

// DidYouMean returns a "; did you mean ...?" suffix that suggests up to three known words that start with typed or are
// spelled similarly. It returns "" if no word is close.
func DidYouMean(typed string, known []string) string {
	if len(typed) > 64 { // too long to be a typo, and the search below takes quadratic time
		return ""
	}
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
