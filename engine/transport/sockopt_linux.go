package transport

import (
	"errors"
	"math"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// controlSocket bounds how long sent bytes may stay unacknowledged (RFC 5482), which keep-alive does not cover: it is
// not sent while data is. Without it a peer whose machine is gone holds a connection until the kernel has given up
// repeating itself, after a quarter of an hour. It also ends the repeating, whose pauses double, so that a connection
// cut by a partition is replaced soon after it heals.
func controlSocket(d time.Duration) func(network, address string, c syscall.RawConn) error {
	return func(network, address string, c syscall.RawConn) error {
		return errors.Join(reusePort(network, address, c), setOption(c, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds())))
	}
}

// reusePort is for the Control of a net.Dialer that calls nodes on its own machine. The kernel gives each connection a port, which may be
// that of a node that is down: with this option the node can listen on it all the same.
func reusePort(_, _ string, c syscall.RawConn) error {
	return setOption(c, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
}

// roundTrip is the shortest round trip of a connection in the last minutes, as the kernel has measured it. The average says little here: it
// counts the time for which the other side delays its acknowledgements.
func roundTrip(c syscall.RawConn) (d time.Duration, ok bool) {
	err := c.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Min_rtt != math.MaxUint32 { // which means that nothing was measured yet
			d, ok = time.Duration(info.Min_rtt)*time.Microsecond, true
		}
	})
	return d, ok && err == nil
}

// delayAcks has the kernel acknowledge several small messages with one packet. Where nothing is sent back it otherwise acknowledges each
// one, which costs nearly as much as the message. The kernel forgets the option after a pause. If it is refused, nothing is lost.
func delayAcks(fd uintptr) {
	var off int32
	_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, uintptr(unsafe.Pointer(&off)), unsafe.Sizeof(off), 0)
}

func setOption(c syscall.RawConn, level, name, value int) (err error) {
	if cerr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, name, value) }); cerr != nil {
		return cerr
	}
	return err
}
