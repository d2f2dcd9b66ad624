package simulate

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/cmd/paxbench/internal/cli"
)

// TestContinuationOmitsFresh checks that a fresh batch continues without --fresh, which sim refuses beside --seed.
func TestContinuationOmitsFresh(t *testing.T) {
	flags := Command(&cli.App{}).Flags()
	if err := flags.Parse([]string{"--fresh", "--production"}); err != nil {
		t.Fatal(err)
	}
	got, want := continuation(flags, 7, 3), " sim --seed 7 --seeds 3 --production=true"
	if !strings.HasSuffix(got, want) {
		t.Errorf("%q does not end in %q", got, want)
	}
}
