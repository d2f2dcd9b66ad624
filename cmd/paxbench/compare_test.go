package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/test/testutil"
)

// runCompareProcess runs "paxbench compare" on one-node clusters with runWatched.
func runCompareProcess(t *testing.T, program, mark string, at func(*os.Process), more ...string) (code int, stdout, stderr string) {
	t.Helper()
	cmd := exec.Command(program, append([]string{
		"compare", "--a", "--window=1", "--b", "--window=2", "--nodes", "1", "--keys", "100", "--segment-bytes", "1MiB",
		"--data-dir", t.TempDir(), "--allow-tmpfs",
		"--no-probe", "--format", "json", "--slices", "1", "--slice", "50ms",
	}, more...)...)
	return runWatched(t, cmd, mark, at)
}

// TestCompareRebuilt checks that a comparison keeps using the original binaries if they are overwritten while it runs.
// A result that mixed runs of two different builds would describe neither.
func TestCompareRebuilt(t *testing.T) {
	testutil.Long(t)
	long(t)
	t.Parallel()
	dir := t.TempDir()
	own, other := filepath.Join(dir, "own"), filepath.Join(dir, "other")
	text, err := os.ReadFile(program)
	if err := errors.Join(err, os.WriteFile(own, text, 0o755), os.WriteFile(other, text, 0o755)); err != nil {
		t.Fatal(err)
	}
	code, out, errs := runCompareProcess(t, own, "lockstep 1/2", func(*os.Process) {
		for _, path := range []string{own, other} {
			if err := errors.Join(os.Remove(path),
				os.WriteFile(path, []byte("#!/bin/sh\nexit 9\n"), 0o755)); err != nil {
				t.Error(err)
			}
		}
	}, "--binary-b", other, "--lockstep", "2", "--rounds", "1")
	if code != exitInvalid || !strings.Contains(out, `"runs_b": 1`) {
		t.Errorf("exit %d\n%s%s", code, errs, out)
	}
}

// TestCompareInterrupted checks that ^C ends a comparison early with a partial result. The test would time out if all
// 1000 pairs ran.
func TestCompareInterrupted(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	// A pair that is left out is logged too. Only the next number shows that there is a result.
	code, out, errs := runCompareProcess(t, program, "pair 2:", func(p *os.Process) { p.Signal(os.Interrupt) },
		"--lockstep", "0", "--rounds", "1000")
	if code != exitInterrupted || !strings.Contains(out, `"partial": true`) || strings.Contains(out, `"runs_a": 0`) {
		t.Errorf("exit %d\n%s%s", code, errs, out)
	}
}
