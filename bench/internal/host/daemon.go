package host

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"go.uber.org/atomic"
)

// Daemon is one run of a node's process, from its start to its exit. Its errors include the end of the node's log.
type Daemon struct {
	Process
	host     Host
	name     string
	log      string
	oomKills int64       // this cgroup's count before the start
	expected atomic.Bool // set before every signal or fault that may end the process
}

// StartDaemon starts a process. If it exits when nothing was meant to end it, unexpected is called with the reason.
func StartDaemon(ctx context.Context, h Host, name string, c Command, unexpected func(error)) (*Daemon, error) {
	if !h.Direct() {
		name += " on " + h.Name()
	}
	kills := oomKills()
	p, err := h.Start(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("cluster: %s: %w", name, err)
	}
	if h.Direct() {
		killFirst(p.PID())
	}
	d := &Daemon{Process: p, host: h, name: name, log: c.Log, oomKills: kills}
	go func() {
		<-p.Exited()
		if !d.expected.Load() {
			unexpected(d.ExitError())
		}
	}()
	return d, nil
}

// Name identifies the process in messages.
func (d *Daemon) Name() string { return d.name }

// ExpectExit declares whether an exit is a consequence of a fault rather than a failure.
func (d *Daemon) ExpectExit(expected bool) { d.expected.Store(expected) }

// ExitError describes an unexpected exit. Call it only after the exit.
func (d *Daemon) ExitError() error {
	return fmt.Errorf("cluster: %s exited unexpectedly (%s)%s", d.name, d.ExitText(), d.Tail())
}

// Tail returns the end of the log, formatted to follow an error message.
func (d *Daemon) Tail() string {
	tail := d.lastLines()
	if tail == "" {
		return "; its log " + d.log + " is empty"
	}
	return "; the end of its log " + d.log + ":\n    " + strings.ReplaceAll(tail, "\n", "\n    ")
}

// LastWords returns the exit status and the last line of the log. Call it only after the exit.
func (d *Daemon) LastWords() string {
	tail := d.lastLines()
	return d.ExitText() + ": " + tail[strings.LastIndexByte(tail, '\n')+1:]
}

// Limits for reading the end of a log.
const (
	logTailBytes = 2 << 10
	logTailLimit = 5 * time.Second
)

func (d *Daemon) lastLines() string { return strings.TrimSpace(tailOf(d.host, d.log, logTailBytes)) }

// tailOf returns the complete lines within the last n bytes of a file, or "" if the file cannot be read.
func tailOf(h Host, path string, n int64) string {
	ctx, cancel := context.WithTimeout(context.Background(), logTailLimit)
	defer cancel()
	f, err := h.Open(ctx, path, n)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, n))
	if int64(len(text)) == n { // the first line may be cut
		text = text[bytes.IndexByte(text, '\n')+1:]
	}
	return string(text)
}

func (d *Daemon) signal(sig syscall.Signal) error {
	if err := d.Signal(sig); err != nil {
		return fmt.Errorf("cluster: signal %s to %s: %w", sig, d.name, err)
	}
	return nil
}

// Pause sends SIGSTOP.
func (d *Daemon) Pause() error { return d.signal(syscall.SIGSTOP) }

// Resume sends SIGCONT.
func (d *Daemon) Resume() error { return d.signal(syscall.SIGCONT) }

// Kill sends SIGKILL, which also works on a paused process, and waits for the exit.
func (d *Daemon) Kill() error {
	d.ExpectExit(true)
	if err := d.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-d.Exited()
	return nil
}

// Stop sends SIGTERM and waits for the exit. If that takes longer than limit, it kills the process and returns an
// error.
func (d *Daemon) Stop(limit time.Duration) (Exit, error) {
	d.ExpectExit(true)
	if err := d.signal(syscall.SIGTERM); err != nil {
		return Exit{}, err
	}
	if err := d.Resume(); err != nil { // a paused process could not handle SIGTERM
		return Exit{}, err
	}
	select {
	case <-d.Exited():
		return d.Exit(), nil
	case <-time.After(limit):
	}
	if err := d.Kill(); err != nil {
		return Exit{}, err
	}
	return d.Exit(), fmt.Errorf("cluster: %s did not exit within %s of SIGTERM and was killed%s", d.name, limit, d.Tail())
}
