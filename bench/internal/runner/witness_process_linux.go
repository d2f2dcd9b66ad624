//go:build !portable

package runner

import (
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	processName = "paxbench-witness" // a witness's first argument; the second is the length of its sleeps
	reportsFD   = 3

	// schedstat holds the main thread's CPU time, its time waiting for a core, and the number of its time slices.
	schedstat = "/proc/self/schedstat"

	// pauseMin is the shortest pause. Timers are commonly late by a part of that.
	pauseMin = int64(time.Millisecond)
)

// report describes a late wake-up, in nanoseconds. The first report only says that the witness is watching.
type report struct {
	At     int64 // on the monotonic clock
	Late   int64
	Waited int64 // how long the witness was ready to run
}

// The witness starts here, so that any program that imports this package can be one. init runs on the main thread.
func init() {
	if len(os.Args) != 2 || os.Args[0] != processName {
		return
	}
	tick, err := time.ParseDuration(os.Args[1])
	if err != nil {
		os.Exit(2)
	}
	fd, err := syscall.Open(schedstat, syscall.O_RDONLY, 0)
	if err != nil {
		os.Exit(1)
	}
	watch(uintptr(fd), new(buffer), int64(tick), unix.NsecToTimespec(int64(tick)))
	syscall.Exit(0) // with the race detector, os.Exit waits for a second
}

type buffer [64]byte

// watch sends reports until standard input is closed. It and its callees are nosplit and make only raw system calls,
// so that Go's scheduler cannot preempt them. That would make this thread wait for another one, and look like a pause.
//
//go:nosplit
//go:norace
func watch(stat uintptr, buf *buffer, tick int64, sleep unix.Timespec) {
	send(report{})
	input := unix.PollFd{Events: unix.POLLIN}
	waited := coreWait(stat, buf)
	for input.Revents == 0 {
		timeout := sleep // the kernel overwrites it
		begin := now()
		_, _, _ = syscall.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&input)), 1, uintptr(unsafe.Pointer(&timeout)),
			0, 0, 0)
		end := now()
		before := waited
		waited = coreWait(stat, buf)
		if late := end - begin - tick; late >= pauseMin {
			send(report{end, late, waited - before})
		}
	}
}

//go:nosplit
//go:norace
func send(r report) {
	_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, reportsFD, uintptr(unsafe.Pointer(&r)), unsafe.Sizeof(r))
}

//go:nosplit
//go:norace
func now() int64 {
	var t unix.Timespec
	_, _, _ = syscall.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&t)), 0)
	return int64(t.Sec)*1e9 + int64(t.Nsec)
}

// coreWait returns the second number in schedstat.
//
//go:nosplit
//go:norace
func coreWait(stat uintptr, buf *buffer) (nanos int64) {
	_, _, _ = syscall.RawSyscall6(unix.SYS_PREAD64, stat, uintptr(unsafe.Pointer(buf)), uintptr(len(buf)), 0, 0, 0)
	field := 0
	for _, c := range buf {
		if c == ' ' {
			field++
		} else if field == 1 {
			nanos = 10*nanos + int64(c-'0')
		}
	}
	return nanos
}
