package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/cli"
)

// TestSimCommand checks that sim reports what it simulated, and rejects invalid arguments before it starts.
func TestSimCommand(t *testing.T) {
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"sim --seeds 2 --workers 1", exitOK, "2 schedules"},
		{"sim --fresh --seeds 0", exitOK, "0 schedules"},
		{"sim --seeds 1 --workers 1", exitOK, "pairs never occurred (EMPTY)"},
		{"sim --seed 7 --nodes 1", exitOK, "seed 7: {Nodes:1"},
		{"sim --seed 7 --nodes 1", exitOK, "schedules played twice 1"}, // one schedule gets the checks of a batch
		{"sim --seeds 3 --seed 100 --nodes 1", exitOK, "schedules played twice 1"},
		{"sim --seeds 2 --beyond --nodes 3", exitOK, "beyond: "},
		{"sim --seeds 2 --beyond --nodes 1", exitUsage, ""},
		{"sim --fresh --seed 2", exitUsage, ""},
		{"sim --nodes 10", exitUsage, ""},
		{"sim --findings 0", exitUsage, ""},
		{"sim --workers 0", exitUsage, ""},
		{"sim 7", exitUsage, ""},
	} {
		var out, errs strings.Builder
		if code := execute(&cli.App{In: strings.NewReader(""), Out: &out, Err: &errs},
			strings.Fields(c.args)); code != c.code {
			t.Errorf("%s: exit %d, want %d: %s", c.args, code, c.code, errs.String())
		}
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("%s printed %q, want %q in it", c.args, out.String(), c.want)
		}
	}
}

// TestSimContinues checks that an interrupted batch prints a command for the remaining seeds with the same settings.
func TestSimContinues(t *testing.T) {
	long(t)
	t.Parallel()
	const seeds = 1_000_000
	cmd := exec.Command(program, "sim", "--seed", "7", "--seeds", fmt.Sprint(seeds), "--production", "--beyond",
		"--nodes", "3", "--workers", "1")
	code, out, errs := runWatched(t, cmd, "seeds ", func(p *os.Process) { p.Signal(os.Interrupt) })
	var done int
	if _, err := fmt.Sscanf(out, "%d schedules", &done); err != nil || code != exitInterrupted {
		t.Fatalf("exit %d, %v: %s%s", code, err, out, errs)
	}
	want := fmt.Sprintf(" sim --seed %d --seeds %d --beyond=true --nodes=3 --production=true --workers=1\n",
		7+done, seeds-done)
	if !strings.HasSuffix(out, want) {
		t.Errorf("the output does not end in %q:\n%s", want, out)
	}
}
