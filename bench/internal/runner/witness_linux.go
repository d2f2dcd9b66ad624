//go:build !portable

package runner

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/child"
	"github.com/paxbench/paxbench/internal/machine"
)

// answerLimit is how long the witness may take to start, and to end.
const answerLimit = 10 * time.Second

// watchPauses starts a witness that sleeps for tick at a time, and returns when it is watching. stop ends it, and returns
// the pauses that it saw. sharedLimit says whether a CPU limit of this process stops the nodes too. Only then does its
// throttling count as a pause.
func watchPauses(tick time.Duration, sharedLimit bool) (stop func() ([]machinePause, error), err error) {
	if line := machine.ReadLine(schedstat); line == "" || strings.HasSuffix(line, " 0") {
		return nil, errors.New("the kernel does not count waits for a core in " + schedstat)
	}
	reports, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(child.SelfBinary)
	cmd.Args = []string{processName, tick.String()}
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GODEBUG=asyncpreemptoff=1")
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stdout = io.Discard // another package may print while it initializes
	process, err := child.StartPiped(cmd, child.Single)
	theirs.Close()
	if err != nil {
		return nil, errors.Join(err, reports.Close())
	}
	process.Out().Close()
	w := &witness{process: process, reports: reports, collected: make(chan struct{})}
	defer time.AfterFunc(answerLimit, w.kill).Stop()
	_, err = w.read()
	go w.collect(sharedLimit)
	if err != nil {
		_, _ = w.stop()
		return nil, fmt.Errorf("%s did not start: %s", processName, process.Exit().Text)
	}
	return w.stop, nil
}

type witness struct {
	process   *child.Process
	reports   *os.File
	collected chan struct{}
	pauses    []machinePause // valid once collected is closed
}

func (w *witness) read() (r report, err error) {
	err = binary.Read(w.reports, binary.NativeEndian, &r)
	return r, err
}

func (w *witness) collect(sharedLimit bool) {
	defer close(w.collected)
	defer w.reports.Close()
	throttled := throttling()
	for {
		r, err := w.read()
		if err != nil {
			return
		}
		if length := r.pause(throttled(), sharedLimit); length > 0 {
			w.pauses = append(w.pauses, machinePause{time.Now().Add(time.Duration(r.At - now())), length})
		}
	}
}

// pause returns the part of a late wake-up that was a pause. The kernel counts the time in which a CPU limit stops the
// process as a wait for a core. That time is a pause too if the limit stops the whole benchmark, but not if it stops only
// the generator.
func (r report) pause(throttled time.Duration, sharedLimit bool) time.Duration {
	length := r.Late - max(r.Waited, int64(throttled))
	if sharedLimit {
		length += int64(throttled)
	}
	if length < pauseMin {
		return 0
	}
	return time.Duration(length)
}

// throttling returns a function that says how long this process's cgroup was throttled since the previous call.
func throttling() func() time.Duration {
	limiter, limited := machine.FindCPULimiter(0)
	if !limited {
		return func() time.Duration { return 0 }
	}
	total := limiter.Read().Throttled
	return func() time.Duration {
		before := total
		total = max(total, limiter.Read().Throttled)
		return total - before
	}
}

func (w *witness) kill() { _ = w.process.Signal(syscall.SIGKILL) }

// stop lets the witness finish its sleep, because the load may have ended during a pause.
func (w *witness) stop() ([]machinePause, error) {
	defer time.AfterFunc(answerLimit, w.kill).Stop()
	w.process.In().Close()
	<-w.collected
	if err := w.process.Wait(); err != nil {
		return nil, fmt.Errorf("%s ended early: %w", processName, err)
	}
	return w.pauses, nil
}
