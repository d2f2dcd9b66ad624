package main

import (
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/userfile"
)

// TestRunConfigInOtherCommands checks that a setting of run that does not suit another command is refused clearly,
// instead of being dropped or misread.
func TestRunConfigInOtherCommands(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ command, file, refusal string }{
		{"serve", "nodes: 3 # default\n", "unknown setting"},
		{"status", "nodes: 3 # default\n", "unknown setting"},
		{"sweep", "output: run.json # flag\n", "sweep writes to a directory"},
		{"sweep", "format: go # flag\n", "remove the line"},
		{"sweep --output dir --format json", "output: run.json\nformat: go\n", ""},
		{"sweep", "output: results/a\n", ""},
	} {
		args := append(strings.Fields(c.command), "--print-config", "--config", tempConfig(t, c.file))
		if code, _, errs := call(nil, args...); (code == exitOK) != (c.refusal == "") ||
			!strings.Contains(errs, c.refusal) {
			t.Errorf("%s with %q: exit %d, %q; want %q", c.command, c.file, code, errs, c.refusal)
		}
	}
}

// TestLimitVariableIsKnown checks that the variable that raises the input limits is not reported as ignored.
func TestLimitVariableIsKnown(t *testing.T) {
	t.Parallel()
	if _, _, errs := call([]string{userfile.LimitVariable + "=128"}, "version"); errs != "" {
		t.Errorf("unexpected warning: %s", errs)
	}
}
