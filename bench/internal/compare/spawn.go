package compare

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/child"
)

func command(binary string, args []string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Args[0] = named(binary)
	return cmd
}

// named returns the path to display for binary. A program may be started through a /proc link, so that a rebuild cannot
// replace it; named resolves that link.
func named(binary string) string {
	if path, err := os.Readlink(binary); err == nil && strings.HasPrefix(binary, "/proc/") {
		return path
	}
	return binary
}

// A process that must stop is signalled every signalInterval, because the second signal makes a run skip its checks and
// only clean up. After abortWait the process is killed.
const (
	signalInterval = 300 * time.Millisecond
	abortWait      = 10 * time.Second
)

// end signals p until it has exited.
func end(p *child.Process) {
	begin := time.Now()
	for sig := syscall.SIGINT; p.Signal(sig) == nil; {
		select {
		case <-p.Exited():
			return
		case <-time.After(signalInterval):
		}
		if sig = syscall.SIGTERM; time.Since(begin) > abortWait {
			sig = syscall.SIGKILL
		}
	}
}

// Spawn runs `binary run args... --format json --quiet` with the environment env and returns its result. Each run gets
// its own process, so that runs share no heap or caches and different builds can be compared. If stop is closed or ctx
// is done, the run is discarded, because an incomplete pair is useless.
func Spawn(ctx context.Context, stop <-chan struct{}, binary string, args, env []string) (*result.Result, error) {
	var out, errs bytes.Buffer
	cmd := command(binary, append(append([]string{"run"}, args...), "--format", "json", "--quiet"))
	cmd.Stdout, cmd.Stderr, cmd.Env = &out, &errs, env
	p, err := child.Start(cmd, child.Single) // the side stops its own nodes, after it has read them back
	if err != nil {
		return nil, crashError{fmt.Errorf("compare: %w", err)}
	}
	select {
	case <-p.Exited():
		return read(binary, p.Wait(), out.Bytes(), errs.String())
	case <-stop:
	case <-ctx.Done():
	}
	end(p)
	return nil, bench.ErrInterrupted
}

// exitInterrupted is the exit code of an interrupted `paxbench run`.
const exitInterrupted = 130

// read decodes the result that a run printed, regardless of its exit code. It returns an error if there is none.
func read(binary string, err error, stdout []byte, stderr string) (*result.Result, error) {
	if len(bytes.TrimSpace(stdout)) > 0 {
		r, wrong := result.Decode(bytes.NewReader(stdout))
		if wrong != nil {
			return nil, crashError{fmt.Errorf("compare: %s run: %w", named(binary), wrong)}
		}
		return r, nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitInterrupted {
		return nil, bench.ErrInterrupted
	}
	return nil, crashError{fmt.Errorf("compare: %s run: %w\n%s", named(binary), errors.Join(err, errNoResult),
		strings.TrimSpace(stderr))}
}

var errNoResult = errors.New("no result")
