//go:build !portable

package netutil

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Port reserves a TCP port for one node until the cluster is closed, across any number of kills and restarts.
//
// The parent holds a socket that is bound with SO_REUSEADDR but does not listen. While that socket exists, the kernel
// refuses connections to the port and never hands it out as an ephemeral port. The child can still bind and listen,
// because its socket also has SO_REUSEADDR (package net sets it) and no other socket is listening on the port. See
// inet_csk_bind_conflict in Linux.
//
// The simpler options do not work. If the port were released while the child is down, another connection could take it.
// If the child inherited a listening socket, that socket would accept connections for a dead node, and clients would
// hang instead of being refused.
type Port struct {
	Addr string // host:port
	fd   int
}

// ReservePortOn reserves an unused port at one of this machine's addresses.
func ReservePortOn(ip netip.Addr) (*Port, error) {
	family, addr := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: ip.As16()})
	if ip.Is4() {
		family, addr = unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("reserve a port: socket: %w", err)
	}
	port, err := bind(fd, addr)
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("reserve a port on %s: %w", ip, err)
	}
	return &Port{netip.AddrPortFrom(ip, uint16(port)).String(), fd}, nil
}

// bind binds a socket and returns the port that the kernel chose.
func bind(fd int, addr unix.Sockaddr) (int, error) {
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := unix.Bind(fd, addr); err != nil {
		return 0, err
	}
	switch name, err := unix.Getsockname(fd); name := name.(type) {
	case *unix.SockaddrInet4:
		return name.Port, nil
	case *unix.SockaddrInet6:
		return name.Port, nil
	default:
		return 0, fmt.Errorf("getsockname: %w", err)
	}
}

// Release releases the port. It is safe to call more than once.
func (r *Port) Release() {
	if r.fd >= 0 {
		unix.Close(r.fd)
		r.fd = -1
	}
}
