package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// route is where a peer is looked for. It is replaced as a whole, which ends whatever still goes by the old one.
type route struct {
	addrs []string // host:port, the likeliest first
	turn  int      // the worker's: which is tried next. It stays at the one that worked
	ctx   context.Context
	stop  context.CancelFunc

	mu    sync.Mutex
	names map[string]name // of addrs
}

// name is what the last lookup of one gave.
type name struct {
	ends  []string // ip:port
	until int64    // monotonic
}

func newRoute(link context.Context, addrs []string) *route {
	r := &route{addrs: addrs, names: make(map[string]name)}
	r.ctx, r.stop = context.WithCancel(link)
	return r
}

func (r *route) String() string { return strings.Join(r.addrs, " ") }

// reroute has the link go by other addresses from now on. A connection to an address that is not among them ends before it
// returns, so that nothing sent afterwards takes the old way.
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

// lookupMax bounds the lookup of a name. A name server that does not answer takes 5 s, by default, before the next one is asked, and the name may
// be tried with several domains.
const lookupMax = 30 * time.Second

// dialOnce connects to the address whose turn it is, and does the handshake. If the name stands for several machines each is tried.
func (l *link) dialOnce(r *route) (*peerOut, error) {
	addr := r.addrs[r.turn%len(r.addrs)]
	ends, err := l.resolve(r, addr)
	for _, end := range ends {
		c, failed := l.dialEnd(r, addr, end)
		if failed == nil {
			return c, nil
		}
		if err == nil { // the first says more than those that follow
			err = failed
		}
	}
	r.turn++
	return nil, err
}

// resolve gives the addresses that addr stands for now. While a lookup takes longer than a connection may, the link counts as down.
func (l *link) resolve(r *route, addr string) (ends []string, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ends, err = r.resolve(r.ctx, l.t.c.lookup, addr, false)
	}()
	slow := time.NewTimer(l.t.c.DialTimeout)
	defer slow.Stop()
	select {
	case <-done:
	case <-slow.C:
		l.down()
		<-done
	}
	return ends, err
}

// resolve is resolve for one of the route's addresses. What a lookup has found is good for as long as it took: a quick one is made for each
// connection, and a slow one does not delay every attempt. old: what was found last will do, however old.
func (r *route) resolve(ctx context.Context, lookup lookup, addr string, old bool) ([]string, error) {
	begin := monotonic()
	r.mu.Lock()
	n := r.names[addr]
	r.mu.Unlock()
	if n.ends != nil && (old || begin < n.until) {
		return n.ends, nil
	}
	ends, err := resolve(ctx, lookup, addr)
	if err == nil {
		now := monotonic()
		r.mu.Lock()
		r.names[addr] = name{ends, 2*now - begin}
		r.mu.Unlock()
	}
	return ends, err
}

// resolve gives the addresses that addr, host:port, stands for now. The lookup has a limit of its own: that of a connection is for a machine
// that does not answer, and would end every lookup whose first name server is down.
func resolve(ctx context.Context, lookup lookup, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return []string{addr}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupMax)
	defer cancel()
	ips, err := lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	ends := make([]string, len(ips))
	for i, ip := range ips {
		ends[i] = net.JoinHostPort(ip.Unmap().String(), port)
	}
	if len(ends) == 0 {
		return nil, fmt.Errorf("transport: the name %q has no address", host)
	}
	return ends, nil
}

// lookup gives a name's addresses.
type lookup func(ctx context.Context, host string) ([]netip.Addr, error)

func systemLookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// dialEnd connects to one machine, end, that addr stands for, and does the handshake. A peer that refuses the version of the introduction is
// called again in the older one.
func (l *link) dialEnd(r *route, addr, end string) (*peerOut, error) {
	c, err := l.dialAs(r, addr, end, false)
	var refusal *DeniedError
	if errors.As(err, &refusal) && refusal.Reason == RejectVersion && l.t.c.Standing != nil {
		if c, err = l.dialAs(r, addr, end, true); err == nil {
			l.life.Store(olderLife)
		}
	}
	return c, err
}

// dialAs connects and does the handshake; older: as builds do that tell no standing.
func (l *link) dialAs(r *route, addr, end string, older bool) (*peerOut, error) {
	ctx, cancel := context.WithTimeout(r.ctx, l.t.c.DialTimeout)
	defer cancel()
	d := net.Dialer{Control: controlSocket(peerUserTimeout), KeepAliveConfig: keepAlive}
	raw, err := l.t.call(ctx, &d, end, l.to)
	if err != nil {
		return nil, err
	}
	// From here the end of ctx, by time, by another route or by close, closes the connection under the reads and writes.
	unwatch := context.AfterFunc(ctx, func() { raw.Close() })
	defer unwatch()
	c := &peerOut{link: l, addr: addr, raw: raw}
	c.out = output{raw: raw, socket: socketOf(raw), timeout: l.t.c.WriteTimeout}
	if err := c.handshake(older); err != nil {
		raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("transport: handshake: no answer: %w", ctx.Err())
		}
		return nil, err
	}
	if !unwatch() {
		raw.Close()
		return nil, context.Cause(ctx)
	}
	return c, nil
}
