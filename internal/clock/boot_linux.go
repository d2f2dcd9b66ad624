//go:build !portable

package clock

import "golang.org/x/sys/unix"

func sinceBoot() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("BUG: clock: CLOCK_BOOTTIME: " + err.Error())
	}
	return t.Nano()
}
