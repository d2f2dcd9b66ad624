package netutil

import (
	"fmt"
	"net"
)

// This file decides whether a listener without TLS is open to other machines.

// ExposureError reports that other machines could connect to Addr without TLS.
type ExposureError struct{ Addr net.Addr }

func (e *ExposureError) Error() string {
	return fmt.Sprintf("%v is not a loopback address, and without TLS anyone who reaches it has full access", e.Addr)
}

// CheckExposure returns an *ExposureError if addr is a TCP address other than loopback. It takes a resolved address,
// because a name does not show where it leads.
func CheckExposure(addr net.Addr) error {
	if tcp, ok := addr.(*net.TCPAddr); ok && !tcp.IP.IsLoopback() {
		return &ExposureError{addr}
	}
	return nil
}
