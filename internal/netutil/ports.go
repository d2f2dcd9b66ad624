package netutil

import "net/netip"

// This file reserves TCP ports for processes that are killed and started again.

// ReservePort reserves an unused port on the loopback interface.
func ReservePort() (*Port, error) { return ReservePortOn(netip.AddrFrom4([4]byte{127, 0, 0, 1})) }
