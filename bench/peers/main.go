// Command peers runs the same workloads on this repository's engine and on other consensus libraries, and compares
// them.
//
//	go run . run [flags]       measure; write the record to --output and the table to standard output
//	go run . failover [flags]  kill leaders and measure the failover time
//	go run . curve [flags]     measure this engine over a range of loads, with adaptive and fixed windows
//	go run . table RECORD...   print the tables for recorded runs
//	go run . engines           list the engines and their settings
//
// README.md describes the method and where the comparison is unfair.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/paxbench/paxbench/bench/peers/node"
)

// The exit codes are the same as paxbench's.
const (
	exitError   = 1
	exitUsage   = 2
	exitInvalid = 5 // a session or trial failed, for example in verification
)

func main() {
	if text := os.Getenv(node.Variable); text != "" {
		os.Exit(node.Main(text, findEngine))
	}
	ends := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup makes the process ignore SIGHUP
		ends = append(ends, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), ends...)
	err := command(ctx, os.Args[1:])
	stop()
	removeRaft37()
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintf(os.Stderr, "peers: %v\n", err)
	switch {
	case errors.Is(err, errUsage):
		os.Exit(exitUsage)
	case errors.Is(err, errInvalid):
		os.Exit(exitInvalid)
	}
	os.Exit(exitError)
}

var errUsage = errors.New("usage: go run . run [flags] | failover [flags] | curve [flags] | table RECORD... | engines")

func command(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	switch args[0] {
	case "run":
		return runCommand(ctx, args[1:])
	case "failover":
		return failoverCommand(ctx, args[1:])
	case "curve":
		return curveCommand(ctx, args[1:])
	case "table":
		return tableCommand(args[1:])
	case "engines":
		for _, e := range engines() {
			d, err := describe(e, 0)
			if err != nil {
				return err
			}
			fmt.Printf("%-16s %s %s\n    %s\n", d.Name, d.Module, d.Version, d.Settings)
		}
		return nil
	}
	return fmt.Errorf("%w: no command %q", errUsage, args[0])
}
