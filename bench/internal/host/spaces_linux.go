//go:build !portable

package host

import (
	"os"
	"os/exec"
	"syscall"
)

// apply makes cmd start in the selected namespaces. In a user namespace, it runs as root.
func (s spaces) apply(cmd *exec.Cmd) error {
	attr := &syscall.SysProcAttr{}
	cmd.SysProcAttr = attr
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
