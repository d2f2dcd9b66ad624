package client

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// pipes is an in-memory network. It lets a test run in virtual time (testing/synctest), so that the result does not
// depend on the machine's load. The zero value is ready to use.
type pipes struct {
	listeners sync.Map // the latest *pipeListener at each address
	ports     int
}

// listen is like net.Listen. Only the test's goroutine may call it.
func (p *pipes) listen(_, addr string) (net.Listener, error) {
	if addr == "127.0.0.1:0" {
		p.ports++
		addr = fmt.Sprint("127.0.0.1:", p.ports)
	}
	l := &pipeListener{addr: addr, calls: make(chan net.Conn), ended: make(chan struct{})}
	p.listeners.Store(addr, l)
	return l, nil
}

// DialContext implements transport.Dialer.
func (p *pipes) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if l, ok := p.listeners.Load(addr); ok {
		near, far := net.Pipe()
		select {
		case l.(*pipeListener).calls <- far:
			return near, nil
		case <-l.(*pipeListener).ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
}

// pipeListener implements net.Listener.
type pipeListener struct {
	addr  string
	calls chan net.Conn
	ended chan struct{}
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.calls:
		return c, nil
	case <-l.ended:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.ended) })
	return nil
}

func (l *pipeListener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(l.addr))
}
