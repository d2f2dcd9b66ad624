package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/paxbench/paxbench/bench"
	"github.com/paxbench/paxbench/bench/result"
	"github.com/paxbench/paxbench/internal/test/testutil"
)

// TestReportAfterSignal checks that a run still prints its report after SIGHUP or SIGTERM. The test closes the run's
// stderr first, as happens when a terminal closes, and sends the signal twice, as timeout(1) and shells do.
func TestReportAfterSignal(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			if signal.Ignored(sig) {
				t.Skip("the signal is ignored in this process, as under nohup")
			}
			progress, theirs, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			profiles := t.TempDir()
			cmd := exec.Command(program, small(t, "--duration", "60s", "-q=false", "--profile", profiles)...)
			cmd.Stdout, cmd.Stderr = &out, theirs
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { cmd.Process.Kill() })
			theirs.Close()
			lines := bufio.NewScanner(progress)
			for lines.Scan() && !strings.Contains(lines.Text(), "/60s") {
			}
			progress.Close()
			cmd.Process.Signal(sig)
			cmd.Process.Signal(sig)
			cmd.Wait()
			if r := decode(t, cmd.ProcessState.ExitCode(), out.String(), cmd.ProcessState.String()); !r.Partial {
				t.Error("not marked partial")
			}
			for _, name := range []string{"generator", "node1", "node2", "node3"} {
				if profile, err := os.ReadFile(filepath.Join(profiles, name+".pprof")); err != nil ||
					len(profile) == 0 {
					t.Errorf("partial profile: %d bytes, %v", len(profile), err)
				}
			}
		})
	}
}

// TestSignalWithHungNodes checks that a run exits promptly with a partial result on SIGTERM, even if its nodes hang. A
// supervisor follows SIGTERM with SIGKILL, which would lose the measurements.
func TestSignalWithHungNodes(t *testing.T) {
	testutil.Long(t)
	t.Parallel()
	for name, more := range map[string][]string{"profile": {"--profile", t.TempDir()},
		"generators": {"--generators", "2"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, out, children, _ := startLongRun(t, small(t, append(more, "--duration", "60s", "-q=false")...)...)
			for _, pid := range children {
				if text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil &&
					strings.Contains(string(text), "serve") {
					syscall.Kill(pid, syscall.SIGSTOP)
				}
			}
			cmd.Process.Signal(syscall.SIGTERM)
			begun := time.Now()
			cmd.Wait()
			took := time.Since(begun)
			r, err := result.Decode(strings.NewReader(out.String()))
			if err != nil || !r.Partial || r.Safety.Verdict != result.Unchecked || r.Throughput.Ops == 0 ||
				cmd.ProcessState.ExitCode() != exitInterrupted {
				t.Errorf("%v, %v: %.300s", cmd.ProcessState, err, out)
			}
			t.Logf("it took %s", took)
			if took > 2*bench.EndLimit { // allow twice the limit for a busy machine
				t.Errorf("it took %s to end", took)
			}
			mustEnd(t, children)
		})
	}
}

// TestServeEndsWhileProfiled checks that a CPU profile in progress does not keep a node from stopping, and that the
// client receives the partial profile.
func TestServeEndsWhileProfiled(t *testing.T) {
	t.Parallel()
	s := startServer(t, serveArgs(1, filepath.Join(t.TempDir(), "data"), "1="+freeAddrs(t, 1)[0], "--bootstrap",
		"--pprof", "127.0.0.1:0")...)
	get := func(seconds int) (int, int) {
		answer, err := http.Get(fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", s.ready.Pprof, seconds))
		if err != nil {
			t.Error(err)
			return 0, 0
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Error(err)
		}
		return answer.StatusCode, len(body)
	}
	profiled := make(chan struct{})
	go func() {
		defer close(profiled)
		status, size := get(3600)
		for status == http.StatusInternalServerError { // the short profile below is running; retry
			status, size = get(3600)
		}
		if status != http.StatusOK || size == 0 {
			t.Errorf("the profile: status %d, %d bytes", status, size)
		}
	}()
	for busy := 0; busy != http.StatusInternalServerError; {
		// Only one profile can run at a time, so this request fails once the long profile has started.
		busy, _ = get(1)
	}
	s.end(t)
	<-profiled
}
