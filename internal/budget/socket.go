package budget

import (
	"net"

	"golang.org/x/sys/unix"
)

// unsentBytes is the backlog from which on a socket takes no further segment.
const unsentBytes = 32 << 10

// LimitUnsent keeps the backlog of a slow reader in the process, where the budget counts it. The kernel would take
// megabytes for each connection, and cgroup v2 charges those to the node. Bytes in flight are not limited, so a distant
// reader keeps its speed. It ignores errors, which mean that the connection is dead, or that the kernel lacks the option.
func LimitUnsent(c *net.TCPConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes)
		})
	}
}
