// Package child starts and supervises child processes. A child does not outlive this process: on Linux the kernel kills
// it, and elsewhere it must exit when its standard input is closed. Scope says what happens to its own children.
package child

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
)

// SelfBinary is the path of the running program. The path from os.Executable would name a different file after a
// rebuild, whereas this link always refers to the running binary.
const SelfBinary = "/proc/self/exe"

// Scope says which processes are supervised together with a child.
type Scope int

const (
	// Tree supervises the child and the processes that it starts. Signals go to all of them, and they are killed when
	// the child or this process ends. A process that has left the child's process group is reached only by signals,
	// on Linux, and only while it is a descendant of the child.
	Tree Scope = iota
	// Single supervises only the child. It is for programs whose children must outlive them, such as a Guard or a
	// shared connection of ssh.
	Single
	// Foreground keeps the child in this process's group, so that it can read the terminal. Signals reach its
	// descendants one by one, on Linux only. In the other scopes, ^C reaches only this process, which can then stop its
	// children in order.
	Foreground
)

// Process is a child process. It is safe for concurrent use.
type Process struct {
	cmd    *exec.Cmd
	scope  Scope
	group  int // the process group that the guard of a Tree leads, or 0
	in     io.WriteCloser
	out    io.ReadCloser
	exited chan struct{}
	err    error // the result of cmd.Wait; valid once exited is closed

	mu       sync.Mutex
	reaped   bool                // the process ID may have been reused
	detached map[int]*os.Process // the descendants that were seen outside the child's process group; see findDetached
}

// Exit describes how a process ended.
type Exit struct {
	Success bool
	Killed  bool   // SIGKILL ended it
	Text    string // such as "exit status 1" or "signal: killed"
	CPU     int64  // the CPU time that it used, in nanoseconds
}

// Tie makes cmd die with the thread that starts it, and gives it a process group unless scope is Foreground.
func Tie(cmd *exec.Cmd, scope Scope) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = scope != Foreground && !cmd.SysProcAttr.Setsid // a new session includes a new group
	dieWithThread(cmd)
}

// Start starts cmd.
func Start(cmd *exec.Cmd, scope Scope) (*Process, error) { return start(cmd, scope, nil) }

func start(cmd *exec.Cmd, scope Scope, prepare func() error) (*Process, error) {
	Tie(cmd, scope)
	p := &Process{cmd: cmd, scope: scope, exited: make(chan struct{}), detached: map[int]*os.Process{}}
	started := make(chan error)
	go p.supervise(prepare, started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	return p, nil
}

func (p *Process) supervise(prepare func() error, started chan<- error) {
	runtime.LockOSThread() // the child dies with this thread
	if prepare == nil {
		defer runtime.UnlockOSThread()
	} else if err := prepare(); err != nil {
		p.cmd.Err = err // Start returns it, and closes the pipes
	}
	if p.scope == Tree {
		// If this process is killed, the kernel kills only the child. A guard therefore leads the child's process group,
		// except on a system without a shell.
		if guard, err := startGuard("kill -9 0", nil, &syscall.SysProcAttr{Setpgid: true}); err == nil {
			defer guard.Fire() // Dismiss would write to a dead shell
			p.group = guard.cmd.Process.Pid
			p.cmd.SysProcAttr.Pgid = p.group
		}
	}
	err := p.cmd.Start()
	if started <- err; err != nil {
		return
	}
	p.err = p.cmd.Wait()
	p.mu.Lock()
	_ = p.signal(syscall.SIGKILL) // ends what is left of its children
	p.reaped = true
	p.mu.Unlock()
	close(p.exited)
}

// StartPiped is like Start, but connects In to the child's standard input, and Out to its standard output. Out is empty
// if cmd.Stdout is already set.
func StartPiped(cmd *exec.Cmd, scope Scope) (*Process, error) { return StartPrepared(cmd, scope, nil) }

// StartPrepared is like StartPiped. Unless prepare is nil, it first calls it on the thread that starts the child, which
// inherits that thread's state. No other goroutine runs on the thread afterwards.
func StartPrepared(cmd *exec.Cmd, scope Scope, prepare func() error) (*Process, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, theirs, err := os.Pipe() // cmd.StdoutPipe would lose what the child prints just before it exits
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	if cmd.Stdout == nil {
		cmd.Stdout = theirs
	}
	p, err := start(cmd, scope, prepare)
	if err != nil {
		return nil, errors.Join(err, out.Close())
	}
	p.in, p.out = in, out
	return p, nil
}

// In returns the standard input of a child of StartPiped.
func (p *Process) In() io.WriteCloser { return p.in }

// Out returns the standard output of a child of StartPiped. It stays readable after the exit, and the caller closes it.
func (p *Process) Out() io.ReadCloser { return p.out }

// PID returns the child's process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the child has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait waits for the exit, and returns the result of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Exit describes the end of the child. It is valid once Exited is closed.
func (p *Process) Exit() Exit {
	s := p.cmd.ProcessState
	if s == nil {
		return Exit{Text: "ended"}
	}
	status, _ := s.Sys().(syscall.WaitStatus)
	return Exit{Success: s.Success(), Killed: status.Signal() == syscall.SIGKILL, Text: s.String(),
		CPU: int64(s.UserTime() + s.SystemTime())}
}

// Signal sends a signal to the processes in the child's scope. It returns nil if they have already exited.
func (p *Process) Signal(sig syscall.Signal) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return nil
	}
	if p.scope != Single {
		p.findDetached(p.PID())
	}
	return p.signal(sig)
}

// signal ignores errors from the other processes, because they may have exited.
func (p *Process) signal(sig syscall.Signal) error {
	for id, d := range p.detached {
		if d.Signal(syscall.Signal(0)) == nil { // the ID has not been reused
			p.findDetached(id)
		}
	}
	for _, d := range p.detached {
		_ = d.Signal(sig)
	}
	if p.scope == Tree {
		if p.group != 0 {
			_ = syscall.Kill(-p.group, sig)
			_ = syscall.Kill(p.group, syscall.SIGCONT) // the guard must not be paused
		}
		_ = syscall.Kill(-p.PID(), sig) // the child may lead a group of its own
		sig = 0                         // the group's signal has reached it, so only check for EPERM
	}
	if err := p.cmd.Process.Signal(sig); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// findDetached records the descendants of pid that a signal to the child's process group would miss, such as the workers
// of PostgreSQL. An os.Process holds a pidfd, so a later signal cannot hit another process with the same ID.
func (p *Process) findDetached(pid int) {
	for _, id := range childrenOf(pid) {
		if group, err := syscall.Getpgid(id); err == nil && (p.scope == Foreground || group != p.group && group != p.PID()) {
			p.detached[id], _ = os.FindProcess(id) // it never fails on Unix
		}
		p.findDetached(id)
	}
}

// Unreachable returns the processes in the child's tree that this one may not signal, because they belong to
// another user. It finds descendants on Linux only.
func (p *Process) Unreachable() (ids []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return nil
	}
	for _, id := range Family(p.PID()) {
		if IsUnreachable(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Family returns pid and, on Linux, its descendants.
func Family(pid int) []int {
	ids := []int{pid}
	for i := 0; i < len(ids); i++ {
		ids = append(ids, childrenOf(ids[i])...)
	}
	return ids
}

// IsUnreachable reports whether a process exists that this one may not signal.
func IsUnreachable(pid int) bool { return syscall.Kill(pid, 0) == syscall.EPERM }
