// Package lockrun runs a command for as long as a lock is held.
package lockrun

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

// HasTerminal reports whether this process has a controlling terminal. A command can then prompt on /dev/tty, wherever
// its standard input comes from.
func HasTerminal() bool { return foregroundGroup() >= 0 }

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

// Run runs cmd, and passes signals on to it. When held ends, Run sends it SIGTERM, and SIGKILL after grace.
//
// The signals also go to the command's children, and those do not outlive it; see child.Tree. If the command shares a
// terminal with this process, child.Foreground applies instead.
func Run(held context.Context, cmd *exec.Cmd, terminal bool, signals <-chan os.Signal, grace time.Duration) error {
	scope := child.Foreground
	if !terminal {
		scope = child.Tree
		stops := make(chan os.Signal, 1) // Ctrl-Z would stop the renewals, but not the command
		signal.Notify(stops, syscall.SIGTSTP)
		defer signal.Stop(stops)
	} else {
		// The command has no process group of its own, so a variable marks its descendants. On Linux, a guard kills them
		// if this process is killed or the lock is lost.
		mark := "PAXLOCK_" + rand.Text() + "=1"
		cmd.Env = append(cmd.Environ(), mark)
		script := "kill -9 $(grep -lsF " + mark + " /proc/[0-9]*/environ | cut -d/ -f3 | grep -vx $$)"
		if guard, err := child.StartGuard("unset UNDO; " + script); err == nil {
			defer guard.Dismiss()
			defer func() {
				if held.Err() != nil {
					guard.Fire()
				}
			}()
		}
	}
	p, err := child.Start(cmd, scope)
	if err != nil {
		return err
	}
	lost := held.Done()
	var kill <-chan time.Time
	for {
		select {
		case <-p.Exited():
			return p.Wait()
		case s := <-signals:
			typed := (s == os.Interrupt || s == syscall.SIGQUIT) && terminal && foregroundGroup() == syscall.Getpgrp()
			if !typed { // otherwise the terminal has sent it to the command too
				_ = p.Signal(s.(syscall.Signal))
			}
			_ = p.Signal(syscall.SIGCONT) // a stopped command would keep the lock for ever
		case <-lost:
			_ = p.Signal(syscall.SIGTERM)
			lost, kill = nil, time.After(grace)
		case <-kill:
			_ = p.Signal(syscall.SIGKILL)
		}
	}
}
