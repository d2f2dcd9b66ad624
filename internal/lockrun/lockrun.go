// Package lockrun runs a command for as long as a lock is held.
package lockrun

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// Run runs cmd, and passes signals on to it. When held ends, Run sends it SIGTERM, and SIGKILL after grace.
//
// On Linux the command is killed if this process dies. Unless it shares a terminal with this process, the signals also
// go to the processes that it has started, and those are killed when it ends.
func Run(held context.Context, cmd *exec.Cmd, terminal bool, signals <-chan os.Signal, grace time.Duration) error {
	runtime.LockOSThread() // the parent's death is that of the thread that has started the command
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !terminal} // a group of its own could not read the terminal
	dieWithParent(cmd.SysProcAttr)
	send := func(s syscall.Signal) { // an error means that no process is left
		if terminal {
			_ = cmd.Process.Signal(s)
		} else {
			_ = syscall.Kill(-cmd.Process.Pid, s)
		}
	}
	if err := cmd.Start(); err != nil {
		return err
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
