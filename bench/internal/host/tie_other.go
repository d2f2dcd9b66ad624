//go:build !linux

package host

import (
	"os"
	"os/exec"
)

// Tie configures cmd so that the child gets its own process group. On this system, the child exits with the parent only
// if it watches its standard input.
func Tie(cmd *exec.Cmd) {
	if cmd.Path == SelfBinary {
		cmd.Path, cmd.Err = os.Executable()
	}
	ownGroup(cmd)
}

func (s spaces) apply(*exec.Cmd) error {
	if s != (spaces{}) {
		return ErrNeedsLinux
	}
	return nil
}
