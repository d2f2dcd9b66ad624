//go:build !linux || portable

package clock

// sinceBoot may stop while the machine is suspended. A machine that may be suspended must not serve lease reads.
func sinceBoot() int64 { return Now() }
