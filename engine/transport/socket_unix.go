//go:build unix && (!linux || portable || race)

package transport

import "syscall"

const canTryWrite = true

// Race builds use package syscall, because it tells the race detector that a write happens before the matching read.

func sysRead(fd uintptr, p []byte) (int, error)  { return syscall.Read(int(fd), p) }
func sysWrite(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }
