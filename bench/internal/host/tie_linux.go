package host

import (
	"os/exec"
	"syscall"
)

// Tie configures cmd so that the child is killed when the thread that starts it exits. It also puts the child in its
// own process group, so that ^C reaches only the parent, which then shuts its children down gracefully.
func Tie(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
