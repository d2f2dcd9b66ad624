package main

import (
	"errors"
	"flag"
	"fmt"
	"strings"
)

// parse parses the flags in args and rejects positional arguments.
func parse(set *flag.FlagSet, args []string) error {
	err := set.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", errUsage, err)
	case set.NArg() > 0:
		return fmt.Errorf("%w: %s", errUsage, strings.Join(args, " "))
	}
	return nil
}
