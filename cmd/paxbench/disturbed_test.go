package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestCompareSideDoesNotStart checks that compare fails if either binary exits immediately. It must report a regression
// if that is the candidate (B), and a runtime error if it is the baseline (A).
func TestCompareSideDoesNotStart(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for flag, want := range map[string]int{"--binary-a": exitRuntime, "--binary-b": exitRegression} {
		code, out, errs := spawn(t, append([]string{"compare", flag, "false", "--lockstep", "0"}, smallLoad(t)...)...)
		if code != want || !strings.Contains(out+errs, "exit status 1") {
			t.Errorf("%s false: exit %d, want %d\n%s%s", flag, code, want, out, errs)
		}
	}
}
