// Package exposure decides whether a listener without TLS is open to other machines.
package exposure

import (
	"fmt"
	"net"
)

// Error reports that other machines could connect to Addr without TLS.
type Error struct{ Addr net.Addr }

func (e *Error) Error() string {
	return fmt.Sprintf("%v is not a loopback address, and without TLS anyone who reaches it has full access", e.Addr)
}

// Check returns an *Error if addr is a TCP address other than loopback. It takes a resolved address, because a name does
// not show where it leads.
func Check(addr net.Addr) error {
	if tcp, ok := addr.(*net.TCPAddr); ok && !tcp.IP.IsLoopback() {
		return &Error{addr}
	}
	return nil
}
