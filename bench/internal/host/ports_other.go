//go:build !linux

package host

import (
	"errors"
	"net/netip"
)

// Port reserves a port for a node that is down. It is not implemented here, because only Linux lets a process hold a
// port while refusing connections to it.
type Port struct{ Addr string }

// ErrNeedsLinux is returned by attempts to start a cluster on other systems.
var ErrNeedsLinux = errors.New("cluster: only on Linux can paxbench start a cluster and inject faults; elsewhere start nodes with `paxbench serve` and measure them with `paxbench load`")

// ReservePort returns ErrNeedsLinux.
func ReservePort() (*Port, error) { return nil, ErrNeedsLinux }

func reservePort(netip.Addr) (*Port, error) { return ReservePort() }

// Release does nothing.
func (*Port) Release() {}
