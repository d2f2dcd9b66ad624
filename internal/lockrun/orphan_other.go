//go:build !linux

package lockrun

import "syscall"

func dieWithParent(*syscall.SysProcAttr) {}
