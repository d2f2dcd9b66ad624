package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"
)

// dialLimit is the timeout for connecting to the upstream address.
const dialLimit = 2 * time.Second

// Proxy accepts connections on its own address and forwards them to an upstream address.
type Proxy struct {
	listener *net.TCPListener
	upstream string
	route    func(net.Conn) (forth, back *Path) // chooses the paths of an accepted connection; nil refuses it
	seed     uint64
	mu       sync.Mutex
	conns    map[*conn]struct{}
	number   uint64
	shut     bool
	running  sync.WaitGroup
}

// Listen starts a proxy for upstream on a free loopback port. Bytes sent to upstream are subject to the conditions of
// forth, and replies to the conditions of back. seed seeds the jitter.
func Listen(upstream string, forth, back *Path, seed uint64) (*Proxy, error) {
	return open(upstream, forth.network, func(net.Conn) (_, _ *Path) { return forth, back }, seed)
}

func open(upstream string, n Network, route func(net.Conn) (forth, back *Path), seed uint64) (*Proxy, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error { return n.tune(socket) }}
	config.SetMultipathTCP(false) // it does not support all the options
	l, err := config.Listen(context.Background(), "tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("proxy: for %s: %w", upstream, err)
	}
	p := &Proxy{listener: l.(*net.TCPListener), upstream: upstream, route: route, seed: seed, conns: map[*conn]struct{}{}}
	p.running.Go(p.accept)
	return p, nil
}

// Addr returns the address that the proxy listens on.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

func (p *Proxy) accept() {
	for {
		raw, err := p.listener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example, temporarily out of file descriptors
			time.Sleep(10 * time.Millisecond)
			continue
		}
		forth, back := p.route(raw)
		p.mu.Lock()
		if p.shut || forth == nil {
			p.mu.Unlock()
			raw.Close()
			continue
		}
		p.number++
		c := &conn{proxy: p, number: p.number, near: raw, forth: forth, back: back, closed: make(chan struct{})}
		p.conns[c] = struct{}{}
		p.running.Go(c.run)
		p.mu.Unlock()
	}
}

// Reset resets all current connections and returns their number.
func (p *Proxy) Reset() int { return p.reset(nil) }

// reset resets the connections whose dialer sends over the given path, or all if it is nil.
func (p *Proxy) reset(forth *Path) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if forth == nil || c.forth == forth {
			c.reset(c.forth)
			n++
		}
	}
	return n
}

// Close closes the proxy and all its connections, and waits for its goroutines to exit.
func (p *Proxy) Close() error {
	err := p.listener.Close()
	p.mu.Lock()
	p.shut = true
	for c := range p.conns {
		c.reset(nil)
	}
	p.mu.Unlock()
	p.running.Wait()
	return err
}

// conn is a proxied connection. near is the accepted side, and far is the side that goes upstream.
type conn struct {
	proxy       *Proxy
	number      uint64
	near        *net.TCPConn
	forth, back *Path

	mu     sync.Mutex
	far    *net.TCPConn // nil until upstream has been dialed
	over   bool
	closed chan struct{}
}

// run serves the connection until it ends. It starts reading the near side before upstream is dialed, so that it
// notices if the dialer hangs up in the meantime.
func (c *conn) run() {
	p := c.proxy
	defer func() {
		c.close(false, nil)
		p.mu.Lock()
		delete(p.conns, c)
		p.mu.Unlock()
	}()
	forth := newFlow(c, c.forth, c.near)
	defer forth.stopAlarm()
	var flows sync.WaitGroup
	defer flows.Wait()
	defer c.close(false, nil)
	flows.Go(func() { forth.read(p.rng(2 * c.number)) })
	if !c.connect(forth) {
		return
	}
	back := newFlow(c, c.back, c.far)
	defer back.stopAlarm()
	var both sync.WaitGroup
	both.Go(func() { forth.write(c.far) })
	both.Go(func() { back.write(c.near) })
	flows.Go(func() { back.read(p.rng(2*c.number + 1)) })
	both.Wait()
}

// rng returns the random number generator for one flow.
func (p *Proxy) rng(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(p.seed, stream)) }

// connect dials upstream once both paths are open, because a TCP handshake needs both directions. If the dialer gives
// up before that, upstream never sees the connection.
func (c *conn) connect(forth *flow) bool {
	for {
		f, forthChanged := c.forth.look()
		b, backChanged := c.back.look()
		open := f.Cut == Open && b.Cut == Open
		if f.Cut == Refuse || b.Cut == Refuse || open && forth.lostBytes {
			c.reset(c.forth)
			return false
		}
		if open {
			if d := f.Latency + b.Latency; d > 0 && !forth.wait(time.Now().Add(d), nil) {
				return false
			}
			return c.dial()
		}
		var hole <-chan struct{}
		if f.Cut == Swallow || b.Cut == Swallow {
			hole = forth.added
		}
		select {
		case <-hole:
			for _, lost := range forth.take() {
				forth.lostBytes = true
				c.forth.swallowed.Add(uint64(len(lost.bytes)))
				forth.release(&lost)
			}
		case <-forth.gone:
			return false
		case <-forthChanged:
		case <-backChanged:
		case <-c.closed:
			return false
		}
	}
}

func (c *conn) dial() bool {
	// The kernel may pick the port of a stopped node as this connection's source port. SO_REUSEADDR lets that node
	// still listen on it when it restarts.
	d := net.Dialer{Timeout: dialLimit, Control: func(_, _ string, socket syscall.RawConn) error {
		return errors.Join(setOption(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1), c.back.network.tune(socket))
	}}
	raw, err := d.Dial("tcp", c.proxy.upstream)
	if err != nil {
		c.reset(nil)
		return false
	}
	far := raw.(*net.TCPConn)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		far.Close()
		return false
	}
	c.far = far
	return true
}

// reset closes both sides with an RST.
// If cause is not nil, the reset counts in the Stats of that path.
func (c *conn) reset(cause *Path) { c.close(true, cause) }

func (c *conn) close(abort bool, cause *Path) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return
	}
	c.over = true
	if cause != nil {
		cause.resets.Add(1)
	}
	close(c.closed)
	for _, side := range []*net.TCPConn{c.near, c.far} {
		if side == nil {
			continue
		}
		if abort {
			_ = side.SetLinger(0) // makes Close send an RST
		}
		side.Close()
	}
}
