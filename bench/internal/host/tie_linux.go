package host

import (
	"os"
	"os/exec"
	"syscall"
)

// Tie configures cmd so that the child is killed when the thread that starts it exits. It also puts the child in its
// own process group, so that ^C reaches only the parent, which then shuts its children down gracefully.
func Tie(cmd *exec.Cmd) {
	ownGroup(cmd).Pdeathsig = syscall.SIGKILL
}

// apply makes cmd start in the selected namespaces. In a user namespace, it runs as root.
func (s spaces) apply(cmd *exec.Cmd) error {
	attr := ownGroup(cmd)
	if s.User {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	if s.Net {
		attr.Cloneflags |= syscall.CLONE_NEWNET
	}
	if s.Mount {
		attr.Unshareflags |= syscall.CLONE_NEWNS // unlike Cloneflags, this also makes all mounts private
	}
	return nil
}
