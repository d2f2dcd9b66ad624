//go:build !race && !portable

package transport

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const canTryWrite = true

// sysRead and sysWrite never block, so they use raw system calls that bypass the Go scheduler. A normal system call in
// an idle process wakes the runtime's monitor thread (sysmon). A node is usually idle when a small message arrives, so
// it would pay for that wake-up on most messages.
//
// The drawback is that no goroutine is preempted while sysmon sleeps. On a node, the next tick wakes sysmon. A client
// has no ticks, so it reads through package net instead.
func sysRead(fd uintptr, p []byte) (int, error)  { return rawCall(unix.SYS_READ, fd, p) }
func sysWrite(fd uintptr, p []byte) (int, error) { return rawCall(unix.SYS_WRITE, fd, p) }

func rawCall(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := unix.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
