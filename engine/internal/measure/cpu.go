package measure

import "golang.org/x/sys/unix"

// CPUNanos returns the CPU time that the process has used, or 0 if that is unknown.
func CPUNanos() uint64 {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return uint64(u.Utime.Nano() + u.Stime.Nano())
}
