//go:build !linux || portable

package netutil

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// Port reserves a TCP port for one node until the cluster is closed.
//
// Only Linux lets a process hold a port while refusing connections to it. Here the port lies below the default ephemeral
// range instead, so the kernel does not hand it out. Another program can still bind it while the node is down.
type Port struct {
	Addr string // host:port
}

// The ephemeral ports start at 49152 on macOS, and at 32768 on Linux.
const (
	portFirst = 20000
	portCount = 32768 - portFirst
)

// reservedPorts maps each address that this process has reserved to its *Port.
var reservedPorts sync.Map

// ReservePortOn reserves an unused port at one of this machine's addresses.
func ReservePortOn(ip netip.Addr) (*Port, error) {
	start := rand.IntN(portCount) // keeps concurrent runs apart
	for i := range portCount {
		r := &Port{Addr: netip.AddrPortFrom(ip, uint16(portFirst+(start+i)%portCount)).String()}
		if _, taken := reservedPorts.LoadOrStore(r.Addr, r); taken {
			continue
		}
		l, err := net.Listen("tcp", r.Addr)
		if err == nil {
			l.Close()
			return r, nil
		}
		r.Release()
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("reserve a port on %s: %w", ip, err)
		}
	}
	return nil, fmt.Errorf("ports %d to %d on %s are all in use", portFirst, portFirst+portCount-1, ip)
}

// Release releases the port. It is safe to call more than once.
func (r *Port) Release() { reservedPorts.CompareAndDelete(r.Addr, r) }
