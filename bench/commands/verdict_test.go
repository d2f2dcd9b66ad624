package commands

import (
	"errors"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/cli"
)

// TestVerdictCode checks that the exit code reports the most serious of several problems, with a safety violation
// first. A CI job sees only the exit code.
func TestVerdictCode(t *testing.T) {
	for _, c := range []struct {
		safety, linearizable, validity string
		met, interrupted               bool
		want                           int
	}{
		{result.OK, result.Unchecked, result.Valid, true, false, cli.ExitOK},
		{result.Unchecked, result.Unchecked, result.Valid, true, false, cli.ExitOK},
		{result.Violated, result.Unchecked, result.Invalid, false, true, cli.ExitViolated},
		{result.OK, result.Violated, result.Valid, true, false, cli.ExitViolated},
		{result.OK, result.Unchecked, result.Invalid, false, true, cli.ExitInterrupted},
		{result.OK, result.Unchecked, result.Invalid, false, false, cli.ExitInvalid},
		{result.OK, result.Unchecked, result.Valid, false, false, cli.ExitSLO},
	} {
		r := &result.Result{Safety: result.Safety{Verdict: c.safety, Linearizable: c.linearizable},
			Validity: result.Validity{Verdict: c.validity}, SLOs: []result.SLO{{Met: c.met}}}
		if got := cli.ExitCode(verdictCode(r.Outcome(), c.interrupted), true); got != c.want {
			t.Errorf("%+v: exit %d", c, got)
		}
	}
	if got := cli.ExitCode(errors.New("x"), true); got != cli.ExitRuntime {
		t.Errorf("a plain error of a command that ran: exit %d", got)
	}
	if got := cli.ExitCode(errors.New("x"), false); got != cli.ExitUsage {
		t.Errorf("a plain error of the command line: exit %d", got)
	}
}
