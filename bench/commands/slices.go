package commands

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/internal/compare"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/spf13/cobra"
)

// newSlices returns the hidden command that compare starts for each side. It runs one slice of load for each line on
// standard input, and finishes when the input ends. Each response is a compare.Answer on one line of JSON.
func newSlices(a *app) *cobra.Command {
	c := &runConfig{Config: bench.DefaultConfig()}
	c.Name = "slices"
	cmd := &cobra.Command{Use: "slices", Short: "One side of compare", Hidden: true, Args: cli.NoArgs}
	fs := cmd.Flags()
	cli.Common(cmd, "duration")
	// v0.9.0 sends the full record of a slice only with --records, and passes that flag to its sides.
	cli.Add(fs, runTable(&c.Config), setting.Table{{Name: "records", Value: new(bool), FlagOnly: true,
		Section: setting.Output, Usage: "has no effect"}})
	a.ConfigFlags(cmd, func() error {
		deriveSettings(fs, &c.Config)
		a.Begin()
		ctx, stop, release := a.signals()
		defer release()
		ctx, cancel := bench.UntilStopped(ctx, stop)
		defer cancel()
		answers := json.NewEncoder(a.Out)
		send := func(s bench.Slice) error { return answers.Encode(compare.Answer{Slice: &s}) }
		safety, err := bench.Slices(ctx, c.Config, sliceRequests(ctx, a.In), send)
		if err != nil {
			return runError(err)
		}
		return answers.Encode(compare.Answer{Safety: safety})
	})
	return cmd
}

// sliceRequests returns a channel that delivers one value for each line of r, and is closed when r ends.
func sliceRequests(ctx context.Context, r io.Reader) <-chan struct{} {
	next := make(chan struct{})
	go func() {
		defer close(next)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			select {
			case next <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return next
}

// checkSlices validates --slices and --slice.
func checkSlices(slices int, length time.Duration) error {
	if slices < 0 || slices > 0 && length < 50*time.Millisecond {
		return fmt.Errorf("--slices %d --slice %s: use --slices 0 for full runs, or slices of at least 50ms",
			slices, length)
	}
	return nil
}
