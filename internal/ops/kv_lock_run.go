package ops

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
	"unsafe"

	"github.com/paxbench/paxbench/internal/child"
)

// This file runs a command for as long as a lock is held.

// hasTerminal reports whether this process has a controlling terminal. A command can then prompt on /dev/tty, wherever
// its standard input comes from.
func hasTerminal() bool { return foregroundGroup() >= 0 }

// foregroundGroup returns the process group that gets the terminal's signals, or -1 if there is no terminal.
func foregroundGroup() int {
	tty, err := syscall.Open("/dev/tty", syscall.O_RDONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	defer syscall.Close(tty)
	var group int32 // stays 0 after an error, which is no process's group
	_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, uintptr(tty), syscall.TIOCGPGRP, uintptr(unsafe.Pointer(&group)))
	return int(group)
}

// settleTime lets the command restore the terminal after Ctrl-Z, and the holder notice an expired lock after fg.
const settleTime = 100 * time.Millisecond

// runLocked runs cmd, and passes signals on to it. When held ends, runLocked sends it SIGTERM, and SIGKILL after grace.
//
// The signals also go to the command's children; see child.Tree, or child.Foreground if the command shares a terminal with
// this process. When the command has exited, runLocked kills the jobs that it has left behind, and waits for those that it may
// not signal.
func runLocked(held context.Context, cmd *exec.Cmd, terminal bool, signals <-chan os.Signal, grace time.Duration,
	warnf func(format string, args ...any)) error {
	mark := "PAXLOCK_" + rand.Text() + "=1" // it identifies the descendants outside the command's process group, on Linux
	cmd.Env = append(cmd.Environ(), mark)
	scope, interrupted := child.Tree, false
	if terminal {
		scope = child.Foreground
		// One search would miss a process that is being forked, or one in execve, whose environment reads as empty.
		script := "for pause in 0.01 0.02 0.05 0.2 0; do kill -9 $(grep -lsF " + mark +
			" /proc/[0-9]*/environ | cut -d/ -f3 | grep -vx $$); sleep $pause; done"
		if guard, err := child.StartGuard("unset UNDO; " + script); err == nil {
			defer func() {
				if interrupted || held.Err() != nil || cmd.ProcessState.ExitCode() < 0 {
					guard.Fire()
				}
				guard.Dismiss()
			}()
		}
	}
	jobControl := make(chan os.Signal, 2) // by default, Ctrl-Z would stop the renewals, but perhaps not the command
	signal.Notify(jobControl, syscall.SIGTSTP, syscall.SIGCONT)
	defer signal.Stop(jobControl)
	p, err := child.Start(cmd, scope)
	if err != nil {
		return err
	}
	others := unreachable{warnf: warnf}
	poll := time.Tick(unreachablePoll)
	var kill, settled <-chan time.Time
	var last os.Signal
	for lost := held.Done(); ; {
		select {
		case <-p.Exited():
			killJobs(mark)
			others.await(held, p, signals)
			return p.Wait()
		case <-poll:
			others.poll(p)
		case s := <-signals:
			group, _ := syscall.Getpgid(p.PID()) // in the foreground, it has had SIGINT and SIGQUIT from the terminal
			if s != os.Interrupt && s != syscall.SIGQUIT || !terminal || group != foregroundGroup() {
				_ = p.Signal(s.(syscall.Signal))
			}
			_ = p.Signal(syscall.SIGCONT) // a stopped command would keep the lock for ever
			interrupted = true
		case last = <-jobControl:
			session, _, _ := syscall.RawSyscall(syscall.SYS_GETSID, 0, 0, 0)
			if terminal && int(session) != syscall.Getpgrp() { // otherwise no shell could resume this job
				settled = time.After(settleTime)
			}
		case <-settled:
			if last == syscall.SIGTSTP {
				_ = p.Signal(syscall.SIGSTOP)
				_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			} else if held.Err() == nil {
				_ = p.Signal(syscall.SIGCONT)
			}
		case <-lost:
			others.poll(p)
			_ = p.Signal(syscall.SIGTERM)
			lost, kill = nil, time.After(grace)
		case <-kill:
			_ = p.Signal(syscall.SIGKILL)
		}
	}
}
