package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// This file runs processes through an agent.

// spaces selects the new namespaces that a process gets.
type spaces struct{ User, Net, Mount bool }

// started identifies a child. Unlike its PID, its ID is never reused.
type started struct{ ID, PID int }

// opStart starts a process. The stream then carries its input one way, and its Exit the other way.
var opStart = define("start", func(a *agent, q Command, s *stream) (started, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.finished {
		return started{}, errFinished
	}
	p, err := a.local.Start(context.Background(), q)
	if errors.Is(err, exec.ErrNotFound) {
		return started{}, fmt.Errorf("%s is not in PATH (%s); install it on this host", q.Path, os.Getenv("PATH"))
	} else if err != nil {
		if _, missing := os.Stat(q.Path); missing == nil && errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: its interpreter or dynamic loader is missing; use a static build", err)
		}
		return started{}, err
	}
	a.started++
	a.children[a.started] = p
	s.then = func() {
		go func() {
			_, _ = io.Copy(p.In(), s)
			p.In().Close()
			_, _ = io.Copy(io.Discard, s) // a writer must not block because the process has stopped reading
		}()
		<-p.Exited()
		_ = s.send(p.Exit())
	}
	return started{a.started, p.PID()}, nil
})

func (a *agent) child(id int) Process {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.children[id]
}

var opOutput = define("output", func(a *agent, id int, s *stream) (none, error) {
	s.serveFrom(a.child(id).Out())
	return none{}, nil
})

type signalRequest struct {
	ID     int
	Signal syscall.Signal // Linux's number
}

var opSignal = define("signal", func(a *agent, q signalRequest, _ *stream) (none, error) {
	return none{}, a.child(q.ID).Signal(q.Signal)
})

func (r *remote) Start(ctx context.Context, c Command) (Process, error) {
	id, control, err := opStart.open(ctx, r, c)
	if err != nil {
		return nil, err
	}
	p := &remoteProcess{host: r, id: id, control: control, exited: make(chan struct{})}
	go func() {
		// If the host is lost, receive returns only after the site has been told.
		if err := control.receive(&p.exit); err != nil {
			p.exit = Exit{Text: err.Error()}
		}
		close(p.exited)
		control.Close()
	}()
	if _, p.out, err = opOutput.open(ctx, r, id.ID); err != nil {
		_ = p.Signal(syscall.SIGKILL)
		return nil, err
	}
	return p, nil
}

type remoteProcess struct {
	host         *remote
	id           started
	control, out *stream
	exited       chan struct{}
	exit         Exit
}

func (p *remoteProcess) In() io.WriteCloser      { return input{p.control} }
func (p *remoteProcess) Out() io.ReadCloser      { return p.out }
func (p *remoteProcess) PID() int                { return p.id.PID }
func (p *remoteProcess) Exited() <-chan struct{} { return p.exited }
func (p *remoteProcess) Exit() Exit              { return p.exit }

func (p *remoteProcess) Signal(sig syscall.Signal) error {
	err := opSignal.do(context.Background(), p.host, signalRequest{p.id.ID, sig})
	p.host.mu.Lock()
	p.host.signalled = time.Now()
	p.host.mu.Unlock()
	if err != nil && p.host.session.IsClosed() {
		return nil // the process counts as exited
	}
	return err
}

// Signalled returns when an agent last confirmed a signal, by this process's clock, or the zero time if none has. A
// signal takes time to reach another host, and the process keeps working until then.
func (s *Site) Signalled() (last time.Time) {
	for _, r := range s.hosts {
		r.mu.Lock()
		if r.signalled.After(last) {
			last = r.signalled
		}
		r.mu.Unlock()
	}
	return last
}

// input is the writing half of a stream.
type input struct{ *stream }

func (i input) Close() error { return i.CloseWrite() }
