//go:build !race

package transport

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const canTryWrite = true

// sysRead and sysWrite never block, so Go's scheduler is not told of them. Telling it wakes its monitor thread if the process was idle,
// and a node is idle before most small messages. While the monitor sleeps, no goroutine is preempted. A node's next tick wakes it. A client
// has no ticks, so it reads through package net.
func sysRead(fd uintptr, p []byte) (int, error)  { return rawCall(unix.SYS_READ, fd, p) }
func sysWrite(fd uintptr, p []byte) (int, error) { return rawCall(unix.SYS_WRITE, fd, p) }

func rawCall(trap, fd uintptr, p []byte) (int, error) {
	n, _, errno := unix.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
