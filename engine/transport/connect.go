package transport

import (
	"context"
	"fmt"
	"net"
	"syscall"

	"github.com/paxbench/paxbench/internal/await"
)

// connect dials one resolved ip:port address. If the socket connects to itself, connect returns ECONNREFUSED.
//
// When the target is a stopped node on this machine, the kernel may pick the target port as the source port. The socket
// then connects to itself (simultaneous open, RFC 9293, section 3.5), appears to be up, and keeps the node from binding
// its port again. net.Dialer retries in this case, but only twice.
func connect(ctx context.Context, d *net.Dialer, end string) (net.Conn, error) {
	raw, err := d.DialContext(ctx, "tcp", end)
	if err != nil {
		return nil, err
	}
	if raw.LocalAddr().String() != raw.RemoteAddr().String() {
		await.Progress(ctx)
		return raw, nil
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		tcp.SetLinger(0) // close with a reset, to leave no TIME_WAIT state
	}
	raw.Close()
	return nil, fmt.Errorf("dial tcp %s: nothing is listening on this port: %w", end, syscall.ECONNREFUSED)
}
