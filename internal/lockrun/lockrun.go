// Package lockrun runs a command for as long as a lock is held.
package lockrun

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/child"
)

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
			if !terminal || s != os.Interrupt { // the terminal has sent that to the command too
				_ = p.Signal(s.(syscall.Signal))
			}
		case <-lost:
			_ = p.Signal(syscall.SIGTERM)
			lost, kill = nil, time.After(grace)
		case <-kill:
			_ = p.Signal(syscall.SIGKILL)
		}
	}
}
