//go:build !linux

package engine

// leaseClock returns the monotonic time used for leases, in nanoseconds. On some systems this clock stops while the
// machine is suspended. On those, a machine that may be suspended must not serve lease reads.
func leaseClock() int64 { return nanotime() }
