//go:build !portable

package transport

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestSocketsFindDeadPeers checks that every kind of socket has keep-alive, a user timeout and TCP_NODELAY set. Without
// the first two, a half-open connection would make a peer unreachable for about 15 minutes. The test only reads the
// options, because creating a real half-open connection requires a firewall.
func TestSocketsFindDeadPeers(t *testing.T) {
	a, b, _, _ := pair(t, nil)
	n, boxes := clientNode(t, Config{WriteTimeout: time.Second})
	client := dialBox(t, n.Addr().String(), ClientConfig{WriteTimeout: 2 * time.Second})
	node := <-boxes
	b.mu.Lock()
	in := b.peersIn[1].in.raw
	b.mu.Unlock()
	for name, c := range map[string]struct {
		conn    net.Conn
		timeout time.Duration
	}{
		"to a peer":    {a.link(2).slot.conn.Load().raw, peerUserTimeout},
		"from a peer":  {in, clientUserTimeout(10 * time.Second)},
		"client's end": {client.conn.raw, clientUserTimeout(2 * time.Second)},
		"node's end":   {node.conn.raw, clientUserTimeout(time.Second)},
	} {
		raw, err := c.conn.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		raw.Control(func(fd uintptr) {
			get := func(level, opt int) int {
				v, err := unix.GetsockoptInt(int(fd), level, opt)
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
				return v
			}
			if v := get(unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); v != int(c.timeout.Milliseconds()) {
				t.Errorf("%s: user timeout %d ms, want %v", name, v, c.timeout)
			}
			if get(unix.SOL_SOCKET, unix.SO_KEEPALIVE) != 1 || get(unix.IPPROTO_TCP, unix.TCP_KEEPIDLE) != 5 ||
				get(unix.IPPROTO_TCP, unix.TCP_KEEPINTVL) != 2 || get(unix.IPPROTO_TCP, unix.TCP_KEEPCNT) != 3 {
				t.Errorf("%s: keep-alive is not as configured", name)
			}
			if get(unix.IPPROTO_TCP, unix.TCP_NODELAY) != 1 {
				t.Errorf("%s: TCP_NODELAY is not set", name)
			}
		})
	}
}

// TestConnectionsHoldNoPort checks that a node can listen on a port that an outgoing connection uses, or recently used,
// as its source port. This matters because the kernel may pick a stopped node's port as a source port, and that node
// must still be able to restart.
func TestConnectionsHoldNoPort(t *testing.T) {
	ln := listen(t)
	defer ln.Close()
	// Without LocalAddr, the kernel may pick a source port that another program's connection uses too.
	d := net.Dialer{Control: controlSocket(time.Second), LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	c, err := connect(context.Background(), &d, ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"while the connection lives", "after it"} {
		node, err := net.Listen("tcp", c.LocalAddr().String())
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		node.Close()
		c.Close()
	}
}

// A slow client's backlog must stay in the node's queue, which the budget counts.
func TestKernelBacklogIsLimited(t *testing.T) {
	n, boxes := clientNode(t, Config{})
	dialBox(t, n.Addr().String(), ClientConfig{})
	raw, err := (<-boxes).conn.raw.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	limit := 0
	raw.Control(func(fd uintptr) { limit, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT) })
	if err != nil || limit <= 0 || limit > 64<<10 {
		t.Errorf("the socket takes %d unsent bytes: %v", limit, err)
	}
}
