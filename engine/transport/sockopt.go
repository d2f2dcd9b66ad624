package transport

import (
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/budget"
)

// keepAlive detects an idle connection whose other end is gone. It starts probing after 5 s, probes every 2 s, and
// gives up after three unanswered probes. The protocol detects dead peers much sooner, so this only frees the resources
// of half-open connections.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

// peerUserTimeout is how long bytes sent to a peer may stay unacknowledged. It can be short, because a link redials
// immediately.
const peerUserTimeout = 5 * time.Second

// clientUserTimeout returns the TCP_USER_TIMEOUT of a client connection, given its write timeout d. The option limits
// how long sent bytes may stay unacknowledged, and also fires when the receiver stops reading. The write timeout should
// fire first in that case, because its error is more precise. It can take up to 2d, so the result is longer than that.
func clientUserTimeout(d time.Duration) time.Duration { return 3 * d }

// tuneSocket sets the socket options of an accepted connection. It ignores errors, which mean that the connection is
// already dead.
func tuneSocket(c net.Conn, userTimeout time.Duration) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	budget.LimitUnsent(t)
	t.SetNoDelay(true)
	t.SetKeepAliveConfig(keepAlive)
	if raw, err := t.SyscallConn(); err == nil {
		controlSocket(userTimeout)("", "", raw)
	}
}
