package main

import (
	"os"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/engine/sim"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/spf13/pflag"
)

// TestContinuationOmitsFresh checks that a fresh batch continues without --fresh, which sim refuses beside --seed.
func TestContinuationOmitsFresh(t *testing.T) {
	flags := simCommand(&cli.App{}).Flags()
	if err := flags.Parse([]string{"--fresh", "--production"}); err != nil {
		t.Fatal(err)
	}
	got, want := continuation(flags, 7, 3), " sim --seed 7 --seeds 3 --production=true"
	if !strings.HasSuffix(got, want) {
		t.Errorf("%q does not end in %q", got, want)
	}
}

// TestFreshBatchesDoNotOverlap checks that two batches that start at the same time run different schedules.
func TestFreshBatchesDoNotOverlap(t *testing.T) {
	const seeds = 100_000
	first := func() uint64 {
		c := simConfig{fresh: true, seeds: seeds, workers: 1, maxViolations: 1}
		if err := c.resolve(&pflag.FlagSet{}); err != nil {
			t.Fatal(err)
		}
		return c.seed
	}
	if a, b := first(), first(); max(a, b)-min(a, b) < seeds {
		t.Errorf("the batches begin at %d and %d", a, b)
	}
}

// TestAgain checks that the command for a violation has every flag that shapes the schedule, and that a shell can run it.
func TestAgain(t *testing.T) {
	defer func(args []string) { os.Args = args }(os.Args)
	os.Args = []string{"my dir/paxbench"}
	c := simConfig{nodes: 3, beyond: true, production: true}
	want := "'my dir/paxbench' sim --seed 7 --trace --beyond --nodes 3 --production"
	if got := c.again(&sim.Violation{Seed: 7}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestSummaryOfBatch checks that only a complete batch passes, and that an interrupted one says how to run the rest.
func TestSummaryOfBatch(t *testing.T) {
	violation := &sim.Violation{Property: "S1", Seed: 3}
	missing := []string{"crashes"}
	for _, tc := range []struct {
		name        string
		summary     sim.Summary
		interrupted bool
		code        int
		rest        string // the arguments that continue the batch
	}{
		{"complete", sim.Summary{Schedules: 1000}, false, cli.ExitOK, ""},
		{"violated", sim.Summary{Schedules: 10, Violation: violation}, false, cli.ExitViolated, ""},
		{"event missing", sim.Summary{Schedules: sim.VitalSpan, Missing: missing}, false, cli.ExitInvalid, ""},
		{"interrupted", sim.Summary{Schedules: 10}, true, cli.ExitInterrupted, "--seed 11 --seeds 990"},
		{"interrupted too late", sim.Summary{Schedules: 1000}, true, cli.ExitOK, ""},
		{"interrupted after a violation", sim.Summary{Schedules: 10, Violation: violation}, true, cli.ExitViolated,
			"--seed 11 --seeds 990"},
		{"interrupted while an event is missing", sim.Summary{Schedules: 1017, Missing: missing}, true,
			cli.ExitInterrupted, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var out strings.Builder
			a := &app{&cli.App{Out: &out}}
			c := &simConfig{seed: 1, seeds: 1000}
			tc.summary.Next = c.seed + tc.summary.Schedules
			err := a.simSummary(c, &pflag.FlagSet{}, &tc.summary, tc.interrupted)
			if code := cli.ExitCode(err, true); code != tc.code {
				t.Errorf("exit %d (%v), want %d", code, err, tc.code)
			}
			_, rest, _ := strings.Cut(out.String(), "to continue: "+invocation()+" sim ")
			if rest = strings.TrimSpace(rest); rest != tc.rest {
				t.Errorf("it continues with %q, want %q", rest, tc.rest)
			}
		})
	}
}
