package host

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// StartProcess starts a child process that dies when this process does. ended receives the result of cmd.Wait.
func StartProcess(cmd *exec.Cmd) (ended <-chan error, err error) {
	Tie(cmd)
	started, over := make(chan error, 1), make(chan error, 1)
	go func() {
		// Pdeathsig fires when the forking thread exits, so keep this thread alive until the child has exited.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			over <- cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	return over, nil
}

// ownGroup gives the child its own process group, and returns its attributes.
func ownGroup(cmd *exec.Cmd) *syscall.SysProcAttr {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = !cmd.SysProcAttr.Setsid // a new session includes a new group
	return cmd.SysProcAttr
}

// Piped is a process with pipes to its standard input and output.
type Piped struct {
	In    io.WriteCloser
	Out   io.ReadCloser
	Ended <-chan error
	cmd   *exec.Cmd
}

// StartPiped is like StartProcess but connects pipes to the child. Unlike exec.Cmd.StdoutPipe, Out stays open after the
// process has exited, so the caller can still read a result that the child printed just before exiting.
func StartPiped(cmd *exec.Cmd) (*Piped, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.Stdout = theirs
	ended, err := StartProcess(cmd)
	if err = errors.Join(err, theirs.Close()); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	return &Piped{in, out, ended, cmd}, nil
}

// Kill kills the process. It returns an error if the process has already exited.
func (p *Piped) Kill() error { return p.cmd.Process.Kill() }

// End kills the process and waits for it to exit.
func (p *Piped) End() {
	_ = p.Kill()
	<-p.Ended
	_ = p.Out.Close()
}

// StartSelf runs a subcommand of binary, or of the running program if binary is empty, with pipes. The child shares
// this process's standard error.
func StartSelf(binary, command string) (*Piped, error) {
	cmd := exec.Command(cmp.Or(binary, SelfBinary), command)
	cmd.Stderr, cmd.Env = os.Stderr, ChildEnv(os.Environ())
	return StartPiped(cmd)
}

// SelfBinary is the path of the running program. The path from os.Executable would name a different file after a
// rebuild, whereas this link always refers to the running binary.
const SelfBinary = "/proc/self/exe"

// ChildEnv returns environ without the PAXBENCH_ variables. Those settings are meant for the parent process; a child
// receives its settings as flags.
func ChildEnv(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ),
		func(entry string) bool { return strings.HasPrefix(entry, "PAXBENCH_") })
}
