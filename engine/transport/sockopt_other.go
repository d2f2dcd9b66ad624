//go:build !linux || portable

package transport

import (
	"syscall"
	"time"
)

// controlSocket sets no options, because TCP_USER_TIMEOUT is specific to Linux. The write deadline and keep-alive still
// apply.
func controlSocket(time.Duration) func(network, address string, c syscall.RawConn) error {
	return func(string, string, syscall.RawConn) error { return nil }
}

// roundTrip is not supported on this platform.
func roundTrip(syscall.RawConn) (time.Duration, bool) { return 0, false }

// delayAcks does nothing on this platform.
func delayAcks(uintptr) {}
