package serve

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/paxbench/paxbench/wire"
)

// The kernel enlarges a connection's receive buffer during a large upload, and does not shrink it afterwards. If the next
// request on that connection waits for memory, its whole body piles up in the kernel, and cgroup v2 charges that to the
// node. A fixed buffer would slow down distant clients, and TCP cannot take back a window that it has offered. So the
// server limits the total growth, and answers with "Connection: close" if a connection would exceed the limit.

// receiveBuffers counts by how much the receive buffers of a server's connections have grown.
type receiveBuffers struct {
	limit int64

	mu     sync.Mutex
	growth map[net.Conn]int64
	total  int64 // the sum of growth; it never exceeds limit
}

// tryKeep records a connection's growth if it fits. Otherwise the connection stops counting, because it is about to close.
func (b *receiveBuffers) tryKeep(c net.Conn, growth int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= b.growth[c]
	delete(b.growth, c)
	if b.total+growth > b.limit {
		return false
	}
	b.growth[c] = growth
	b.total += growth
	return true
}

// forget is called when a connection has been closed.
func (b *receiveBuffers) forget(c net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= b.growth[c]
	delete(b.growth, c)
}

type connKey struct{}

// withConn is the http.Server.ConnContext that checkAfterBody needs.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// checkAfterBody returns a copy of r that checks its connection's growth once its body has been read. The handler
// must read the body before it writes the header. r keeps its Body, because package http inspects the type of that field.
func (b *receiveBuffers) checkAfterBody(w http.ResponseWriter, r *http.Request) *http.Request {
	if r.ContentLength == 0 {
		return r
	}
	c := r.Context().Value(connKey{}).(net.Conn)
	checked := *r
	checked.Body = bodyWithEnd{r.Body, func() {
		if !b.tryKeep(c, growthOf(c)) {
			w.Header().Set("Connection", "close")
		}
	}}
	return &checked
}

// bodyWithEnd is a request's body that calls atEnd when it has been read.
type bodyWithEnd struct {
	io.ReadCloser
	atEnd func()
}

func (b bodyWithEnd) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.atEnd()
	}
	return n, err
}

// growthOf returns by how much the receive buffer of c has grown. It counts no more than the largest body, because a
// client sends one request at a time.
func growthOf(c net.Conn) int64 {
	tcp, ok := withoutTLS(c).(conn)
	if !ok {
		return 0
	}
	growth := max(receiveBufferSize(tcp.TCPConn)-tcp.initialBuffer, 0)
	return int64(min(growth, wire.CommandBytesMax))
}

// receiveBufferSize returns the size of the kernel's buffer, or 0 if the connection is closed.
func receiveBufferSize(c *net.TCPConn) (size int) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { size, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF) })
	}
	return size
}
