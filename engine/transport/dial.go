package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/internal/hidden"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// route is the list of addresses at which a link dials its peer. To change the list, the link replaces the route and
// cancels the old route's context.
type route struct {
	addrs    []string // host:port, most likely first
	turn     int      // index of the address to dial, advanced on failure; used only by the dialing goroutine
	refusals int      // consecutive attempts that found no listener; used likewise
	ctx      context.Context
	stop     context.CancelFunc

	timeouts atomic.Int32 // handshakes that have timed out since the last one succeeded

	mu    sync.Mutex
	names map[string]name // cached lookups, keyed by address
}

// name is the cached result of resolving one address.
type name struct {
	ends  []string // the resolved addresses, as ip:port
	until int64    // expiry time on the monotonic clock
}

func newRoute(link context.Context, addrs []string) *route {
	r := &route{addrs: addrs, names: make(map[string]name)}
	r.ctx, r.stop = context.WithCancel(link)
	return r
}

func (r *route) String() string { return strings.Join(r.addrs, " ") }

// timeout returns how long the peer may stay silent in a handshake. It doubles after each timeout, but only twice,
// because an attempt that began during a partition delays the connection after it.
func (r *route) timeout(c *Config) time.Duration { return c.DialTimeout << min(r.timeouts.Load(), 2) }

// handshakeEnded adjusts the timeout to the result of a handshake.
func (r *route) handshakeEnded(err error) {
	if err == nil {
		r.timeouts.Store(0)
	} else if isTimeout(err) {
		r.timeouts.Add(1)
	}
}

// reroute replaces the peer's addresses. If the current connection goes to an address that is no longer listed, reroute
// closes it before returning, so that no later frame goes to the old address.
func (l *link) reroute(addrs []string) {
	l.slot.mu.Lock()
	old := l.route.Load()
	if slices.Equal(old.addrs, addrs) {
		l.slot.mu.Unlock()
		return
	}
	l.route.Store(newRoute(l.ctx, addrs))
	c := l.slot.conn.Load()
	l.slot.mu.Unlock()
	old.stop()
	if c != nil && !slices.Contains(addrs, c.addr) {
		c.Close()
	}
}

// dialOnce connects to the route's current address and runs the handshake. It tries each IP address of the host. If all
// fail, it advances the route to its next address.
func (l *link) dialOnce(r *route) (*peerOut, error) {
	addr := r.addrs[r.turn%len(r.addrs)]
	ends, err := l.resolve(r, addr)
	refused := err == nil
	for _, end := range ends {
		c, failed := l.dialEnd(r, addr, end)
		if failed == nil {
			r.handshakeEnded(nil)
			r.refusals = 0
			l.noteDial(wire.DialConnected)
			return c, nil
		}
		refused = refused && errors.Is(failed, syscall.ECONNREFUSED)
		if err == nil { // the first error is the most informative
			err = failed
		}
	}
	r.turn++
	r.handshakeEnded(err)
	l.noteDial(r.failed(refused))
	return nil, err
}

// failed counts an unsuccessful attempt, and returns what the attempts so far show.
func (r *route) failed(refused bool) wire.DialState {
	if !refused {
		r.refusals = 0
		return wire.DialFailed
	}
	r.refusals++
	if r.refusals < len(r.addrs) {
		return wire.DialFailed
	}
	return wire.DialRefused
}

func (l *link) noteDial(s wire.DialState) { l.dialed.Store(int32(s)) }

// controls has the methods of a TCP that are only for the engine, which reaches them with hidden.In.
type controls struct{ t *TCP }

type hiddenControls = hidden.Field[controls]

// HasTLS reports whether Config.TLS is set.
func (c controls) HasTLS() bool { return c.t.c.TLS != nil }

// DialState returns the outcome of the latest attempt to connect to a peer.
func (c controls) DialState(id wire.NodeID) wire.DialState {
	if l := c.t.link(id); l != nil {
		return wire.DialState(l.dialed.Load())
	}
	return wire.DialUnknown
}

// resolve returns the ip:port addresses for addr. If the lookup takes longer than DialTimeout, resolve marks the link
// as down, so that frames do not pile up, and keeps waiting for the result.
func (l *link) resolve(r *route, addr string) (ends []string, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ends, err = r.resolve(r.ctx, l.t.c.lookup, addr, false)
	}()
	select {
	case <-done:
	case <-time.After(l.t.c.DialTimeout):
		l.down()
		<-done
	}
	return ends, err
}

// resolve resolves one of the route's addresses, using a cache. A result stays valid for the same duration as its
// lookup took. Fast lookups are thus repeated for each connection, while a slow one does not delay every attempt. If
// the last argument is true, an expired result is acceptable.
func (r *route) resolve(ctx context.Context, lookup netutil.Lookup, addr string, old bool) ([]string, error) {
	begin := monotonic()
	r.mu.Lock()
	n := r.names[addr]
	r.mu.Unlock()
	if n.ends != nil && (old || begin < n.until) {
		return n.ends, nil
	}
	ends, err := netutil.Resolve(ctx, lookup, addr)
	if err == nil {
		now := monotonic()
		r.mu.Lock()
		r.names[addr] = name{ends, 2*now - begin}
		r.mu.Unlock()
	}
	return ends, err
}

// dialEnd connects to one resolved ip:port of addr and runs the handshake.
func (l *link) dialEnd(r *route, addr, end string) (*peerOut, error) {
	timeout := r.timeout(&l.t.c)
	ctx, cancel := await.WithIdleTimeout(r.ctx, timeout)
	defer cancel()
	d := net.Dialer{Control: controlSocket(peerUserTimeout), KeepAliveConfig: keepAlive}
	raw, err := l.t.dialPeer(ctx, &d, end, l.to)
	if err != nil {
		return nil, err
	}
	l.dialed.CompareAndSwap(int32(wire.DialRefused), int32(wire.DialUnknown)) // a process listens again
	// Closing the connection interrupts the handshake. r.ctx ends when the peer's addresses change or the link is closed.
	unwatch := context.AfterFunc(r.ctx, func() { raw.Close() })
	defer unwatch()
	raw.SetReadDeadline(time.Now().Add(timeout))
	c := &peerOut{link: l, addr: addr, raw: raw}
	c.out = output{raw: raw, socket: socketOf(raw), timeout: l.t.c.WriteTimeout}
	if err := c.handshake(); err != nil {
		raw.Close()
		if isTimeout(err) {
			err = fmt.Errorf("transport: handshake: no answer: %w", context.DeadlineExceeded)
		}
		return nil, err
	}
	if !unwatch() {
		raw.Close()
		return nil, context.Cause(r.ctx)
	}
	raw.SetReadDeadline(time.Time{})
	return c, nil
}
