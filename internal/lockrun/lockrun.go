// Package lockrun runs a command for as long as a lock is held.
package lockrun

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// Run runs cmd, and passes signals on to it. When held ends, Run sends it SIGTERM, and SIGKILL after grace.
//
// The command gets a process group of its own, which receives the signals, and is killed when the command or this
// process ends. A command that shares a terminal with this process could not read it from another group. The signals
// then go to the command and, on Linux, to its descendants.
func Run(held context.Context, cmd *exec.Cmd, terminal bool, signals <-chan os.Signal, grace time.Duration) error {
	runtime.LockOSThread() // the parent's death is that of the thread that has started the command
	defer runtime.UnlockOSThread()
	attr := &syscall.SysProcAttr{Setpgid: !terminal}
	dieWithParent(attr)
	if cmd.SysProcAttr = attr; !terminal {
		defer guard(attr)()
		stops := make(chan os.Signal, 1) // Ctrl-Z would stop the renewals, but not the command
		signal.Notify(stops, syscall.SIGTSTP)
		defer signal.Stop(stops)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	send := tree{cmd.Process.Pid: cmd.Process}.signal
	if group := cmp.Or(attr.Pgid, cmd.Process.Pid); !terminal {
		send = func(s syscall.Signal) { _ = syscall.Kill(-group, s) } // an error means that no process is left
	}
	defer send(syscall.SIGKILL)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	lost := held.Done()
	var kill <-chan time.Time
	for {
		select {
		case err := <-ended:
			return err
		case s := <-signals:
			if !terminal || s != os.Interrupt { // the terminal has sent that to the command too
				send(s.(syscall.Signal))
			}
		case <-lost:
			send(syscall.SIGTERM)
			lost, kill = nil, time.After(grace)
		case <-kill:
			send(syscall.SIGKILL)
		}
	}
}

// guard starts a process group for attr. Its leader is a shell that kills the group when end is called or this process
// dies. It does nothing on a system without a shell.
func guard(attr *syscall.SysProcAttr) (end func()) {
	sh := exec.Command("/bin/sh", "-c", "trap '' HUP INT QUIT TERM; read line; kill -s KILL 0")
	sh.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := sh.StdinPipe()
	if err != nil || sh.Start() != nil {
		return func() {}
	}
	attr.Pgid = sh.Process.Pid
	return func() { _, _ = in.Close(), sh.Wait() }
}

// A tree is a process and its descendants, by their IDs. It remembers them, because a signal can end their parents.
type tree map[int]*os.Process

func (t tree) signal(s syscall.Signal) {
	all, _ := procfs.AllProcs() // none outside Linux
	for known := 0; known < len(t); {
		known = len(t)
		for _, p := range all {
			if stat, err := p.Stat(); err == nil && t[p.PID] == nil && t[stat.PPID] != nil &&
				t[stat.PPID].Signal(syscall.Signal(0)) == nil { // the parent's ID has not been reused
				t[p.PID], _ = os.FindProcess(p.PID) // it cannot fail on Unix
			}
		}
	}
	for _, p := range t {
		_ = p.Signal(s) // an error means that the process has ended
	}
}
