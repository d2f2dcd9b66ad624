//go:build !portable

package transport

import (
	"errors"
	"math"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// controlSocket returns a net.Dialer.Control function that limits how long sent bytes may stay unacknowledged (RFC
// 5482). Keep-alive does not cover this case, because it only runs on idle connections. Without the limit, the kernel
// would retransmit to a dead machine for about 15 minutes. The limit also cuts the exponential retransmission backoff
// short, so that a connection is replaced soon after a partition ends.
func controlSocket(d time.Duration) func(network, address string, c syscall.RawConn) error {
	return func(network, address string, c syscall.RawConn) error {
		return errors.Join(reusePort(network, address, c),
			setOption(c, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds())))
	}
}

// reusePort sets SO_REUSEADDR on an outgoing connection. The kernel may pick the port of a stopped local node as the
// source port, and with this option that node can still listen on it.
func reusePort(_, _ string, c syscall.RawConn) error {
	return setOption(c, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
}

// roundTrip returns the minimum round-trip time that the kernel has measured on a connection in the last few minutes.
// The average would be misleading, because it includes delayed ACKs.
func roundTrip(c syscall.RawConn) (d time.Duration, ok bool) {
	err := c.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Min_rtt != math.MaxUint32 { // MaxUint32 means that there is no measurement yet
			d, ok = time.Duration(info.Min_rtt)*time.Microsecond, true
		}
	})
	return d, ok && err == nil
}

// delayAcks makes the kernel acknowledge several small messages with one packet. On a one-way connection it would
// otherwise acknowledge each message, which costs nearly as much as the message itself. The kernel resets the option
// after an idle period, so it must be set repeatedly. Errors are harmless and ignored.
func delayAcks(fd uintptr) {
	var off int32
	_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK,
		uintptr(unsafe.Pointer(&off)), unsafe.Sizeof(off), 0)
}

func setOption(c syscall.RawConn, level, name, value int) (err error) {
	if cerr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, name, value) }); cerr != nil {
		return cerr
	}
	return err
}
