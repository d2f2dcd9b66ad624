package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/ops/members"
	"github.com/paxbench/paxbench/internal/ops/status"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// program is the path of the paxbench binary that these tests start. It is built without the race detector.
var program string

func TestMain(m *testing.M) { testutil.MainWithBinary(m, &program) }

// call runs a command line in this process, with env as its entire environment.
func call(env []string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	a := &cli.App{In: strings.NewReader(""), Out: &out, Err: &errs, Environ: env}
	code = execute(a, args)
	return code, out.String(), errs.String()
}

// brief lists the tests that start processes even in short mode. They cover the basic use of serve and load.
var brief = map[string]bool{"TestServeAndLoad": true}

// long marks a test that starts processes. It skips the test under -short, unless the test is listed in the map brief.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() && !brief[t.Name()] {
		t.Skip("it starts processes")
	}
}

// spawn runs the binary and waits for it to exit.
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

// runWatched starts cmd and waits for it to exit. It calls at for the first progress line that begins with mark.
func runWatched(t *testing.T, cmd *exec.Cmd, mark string, at func(*os.Process)) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	cmd.Stdout = &out
	progress, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	seen := false
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		errs.WriteString(lines.Text() + "\n")
		if !seen && strings.HasPrefix(lines.Text(), mark) {
			seen = true
			at(cmd.Process)
		}
	}
	cmd.Wait()
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}

// Scripts depend on the exit codes, so the tests spell them out.
const (
	exitOK, exitRuntime, exitUsage, exitSLO, exitRegression, exitViolated, exitInvalid = 0, 1, 2, 3, 4, 5, 6
	exitAttention, exitNoWrites, exitNoMatch, exitInterrupted                          = 7, 8, 9, 130
)

const outcomeDone, outcomeNotDone, outcomeUnknown = "done", "not done", "unknown"

type (
	membersAnswer = members.Answer
	statusAnswer  = status.Status
	statusMember  = status.Member
)

var (
	plainEnv, loadTLS = child.Env, cli.LoadTLS
	stateCodes        = map[string]int{"ok": exitOK, "attention": exitAttention, "no_writes": exitNoWrites}
)

// readRun returns the run in a result file, which may be the record of an experiment with a single run.
func readRun(file string) (*result.Result, error) {
	text, err := os.ReadFile(file)
	var experiment struct{ Run json.RawMessage }
	if err := errors.Join(err, json.Unmarshal(text, &experiment)); err != nil {
		return nil, err
	}
	if experiment.Run != nil {
		text = experiment.Run
	}
	return result.Decode(bytes.NewReader(text))
}

func writeTo(file string, encode func(io.Writer) error) error {
	var b bytes.Buffer
	return errors.Join(encode(&b), os.WriteFile(file, b.Bytes(), 0o644))
}
