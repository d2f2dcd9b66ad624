// Package clock provides monotonic clocks and accurate timers. Inside a testing/synctest bubble, the clocks follow the
// bubble's time.
package clock

import "time"

// origin is read outside any bubble. A bubble starts in the year 2000, so only there is the time since origin negative.
var origin = time.Now()

// Virtual reports whether the caller runs in a testing/synctest bubble.
func Virtual() bool { return time.Since(origin) < 0 }

// Now returns the monotonic time in nanoseconds. It is always positive, so 0 can mean "unset".
func Now() int64 {
	if d := time.Since(origin); d >= 0 {
		return int64(d) + 1
	}
	return time.Now().UnixNano()
}

// Lease returns the time used for leases, in nanoseconds. On Linux it keeps running while the machine is suspended, so
// a leader cannot wake up and trust an expired lease.
func Lease() int64 {
	if Virtual() {
		return Now()
	}
	return sinceBoot()
}
