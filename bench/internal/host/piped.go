package host

import (
	"io"
	"os/exec"

	"github.com/paxbench/paxbench/internal/base/child"
)

// This file offers package child in the form that package cluster has released.

// StartProcess starts a child process that dies when this process does. ended receives the result of cmd.Wait.
func StartProcess(cmd *exec.Cmd) (ended <-chan error, err error) {
	p, err := child.Start(cmd, child.Single)
	if err != nil {
		return nil, err
	}
	return waitFor(p), nil
}

func waitFor(p *child.Process) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- p.Wait() }()
	return ended
}

// Piped is a process with pipes to its standard input and output.
type Piped struct {
	In    io.WriteCloser
	Out   io.ReadCloser
	Ended <-chan error
	cmd   *exec.Cmd
}

// StartPiped is like StartProcess but connects pipes to the child. Out stays readable after the exit.
func StartPiped(cmd *exec.Cmd) (*Piped, error) {
	cmd.Stdout = nil
	p, err := child.StartPiped(cmd, child.Single)
	if err != nil {
		return nil, err
	}
	return &Piped{p.In(), p.Out(), waitFor(p), cmd}, nil
}

// Kill kills the process. It returns an error if the process has already exited.
func (p *Piped) Kill() error { return p.cmd.Process.Kill() }

// End kills the process and waits for it to exit.
func (p *Piped) End() {
	_ = p.Kill()
	<-p.Ended
	_ = p.Out.Close()
}
