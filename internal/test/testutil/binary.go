package testutil

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/paxbench/paxbench/internal/machine"
)

// This file provides the paxbench binary to tests that start real processes.

// MainWithBinary stores the path of the binary in *program, runs the tests and exits. Call it from TestMain.
//
// It uses the binary that the environment variable TEST_BINARY names, which lets 'make test' link it once for all
// packages. Without the variable it builds the binary, never with the race detector. Run such tests with
// -count=1: Go's test cache records only the files that are used during m.Run, so it misses the binary's sources.
func MainWithBinary(m *testing.M, program *string) {
	UseDisk()
	if *program = os.Getenv("TEST_BINARY"); *program != "" {
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "paxbench-test-*")
	if err != nil {
		panic(err)
	}
	*program = filepath.Join(dir, "paxbench")
	code := 1
	out, err := exec.Command("go", "build", "-o", *program,
		"github.com/paxbench/paxbench/cmd/paxbench").CombinedOutput()
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintf(os.Stderr, "go build: %v\n%s", err, out)
	}
	os.RemoveAll(dir)
	os.Exit(code)
}

// UseDisk moves the temporary directory to /var/tmp if it is in memory, where a node's own process and a benchmark refuse
// to run. Call it before the tests start.
func UseDisk() {
	if disk, _ := machine.DiskOf(os.TempDir()); disk.CheckDurable() != nil {
		os.Setenv("TMPDIR", "/var/tmp")
	}
}
