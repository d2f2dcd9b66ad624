package engine

import "golang.org/x/sys/unix"

// leaseClock returns the time used for leases, in nanoseconds. Unlike package time's monotonic clock, it keeps running
// while the machine is suspended, so a leader cannot wake up and trust an expired lease.
func leaseClock() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("BUG: engine: CLOCK_BOOTTIME: " + err.Error())
	}
	return t.Nano()
}
