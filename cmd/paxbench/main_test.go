package main

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/internal/testbin"
)

// program is this command as a binary, without the race detector: what real processes in these tests are.
var program string

func TestMain(m *testing.M) { testbin.Main(m, &program) }

// call runs a command line in this process, with nothing in its environment but what env holds.
func call(env []string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	a := &app{in: strings.NewReader(""), out: &out, err: &errs, environ: env}
	code = execute(a, args)
	return code, out.String(), errs.String()
}

// brief are the tests with real processes that run in short mode, too: the main way through run, serve and load.
var brief = map[string]bool{"TestOps": true, "TestServeAndLoad": true}

// long leaves a test with real processes out in short mode.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() && !brief[t.Name()] {
		t.Skip("it starts processes")
	}
}

// spawn runs the binary to its end.
func spawn(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	long(t)
	var out, errs bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = &out, &errs, t.TempDir()
	cmd.Env = append(plainEnv(os.Environ()), "NO_COLOR=1")
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}
