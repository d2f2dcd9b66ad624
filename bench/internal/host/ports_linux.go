package host

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Port reserves a loopback TCP port for one node until the cluster is closed, across any number of kills and restarts.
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

// ReservePort reserves an unused port.
func ReservePort() (*Port, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cluster: reserve a port: socket: %w", err)
	}
	r := &Port{fd: fd}
	if err := r.bind(); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("cluster: reserve a port on 127.0.0.1: %w", err)
	}
	return r, nil
}

func (r *Port) bind() error {
	if err := unix.SetsockoptInt(r.fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	if err := unix.Bind(r.fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return err
	}
	name, err := unix.Getsockname(r.fd)
	if err != nil {
		return err
	}
	in4, ok := name.(*unix.SockaddrInet4)
	if !ok {
		return fmt.Errorf("getsockname gave %T", name)
	}
	r.Addr = netip.AddrPortFrom(netip.AddrFrom4(in4.Addr), uint16(in4.Port)).String()
	return nil
}

// Release releases the port. It is safe to call more than once.
func (r *Port) Release() {
	if r.fd >= 0 {
		unix.Close(r.fd)
		r.fd = -1
	}
}
