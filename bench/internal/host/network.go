package host

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/env"
)

// This file reserves ports, forwards connections and checks the network through an agent.

var opReserve = define("reserve", func(a *agent, _ none, _ *stream) (netip.AddrPort, error) {
	addr, err := a.local.ReservePort(context.Background())
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(addr)
})

func (r *remote) ReservePort(ctx context.Context) (string, error) {
	addr, err := opReserve.call(ctx, r, none{})
	if err != nil {
		return "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ports = append(r.ports, addr.Port())
	return addr.String(), nil
}

// dialLimit bounds an agent's attempt to connect.
const dialLimit = 5 * time.Second

var opDial = define("dial", func(_ *agent, addr string, s *stream) (none, error) {
	conn, err := net.DialTimeout("tcp", addr, dialLimit)
	if err == nil {
		s.then = func() { relay(conn.(*net.TCPConn), s) }
	}
	return none{}, err
})

// relay copies in both directions until both have ended, and closes conn and s.
func relay(conn *net.TCPConn, s *stream) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := io.Copy(conn, s); err != nil {
			conn.Close()
			_, _ = io.Copy(io.Discard, s) // the other side must not block
		}
		_ = conn.CloseWrite()
	}()
	_, _ = io.Copy(s, conn)
	_ = s.CloseWrite()
	<-done
	conn.Close()
	s.Close()
}

func (r *remote) Forward(_ context.Context, addr string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closing.Load() {
		return "", errFinished
	}
	if l, ok := r.forwards[addr]; ok {
		return l.Addr().String(), nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	r.forwards[addr] = l
	go acceptAll(l, func(conn net.Conn) {
		if _, s, err := opDial.open(context.Background(), r, addr); err == nil {
			relay(conn.(*net.TCPConn), s)
		}
	})
	return l.Addr().String(), nil
}

// acceptAll serves each connection in a goroutine and then closes it. It returns when l is closed.
func acceptAll(l net.Listener, serve func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(10 * time.Millisecond) // probably out of descriptors
			continue
		}
		go func() {
			defer conn.Close()
			serve(conn)
		}()
	}
}

// echo identifies an echo server. The token tells it from another server that the same address leads to elsewhere.
type echo struct{ Addr, Token string }

// opEcho starts or stops an echo server. The server first sends its token and the client's address.
var opEcho = define("echo", func(a *agent, on bool, _ *stream) (e echo, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !on {
		return e, a.echo.Close()
	}
	if a.echo, err = net.Listen("tcp", netip.AddrPortFrom(a.local.ip, 0).String()); err != nil {
		return e, fmt.Errorf("%w; give one of the host's own addresses, as in HOST=IP", err)
	}
	e = echo{a.echo.Addr().String(), rand.Text()}
	go acceptAll(a.echo, func(conn net.Conn) {
		_ = conn.SetDeadline(time.Now().Add(2 * dialLimit))
		fmt.Fprintln(conn, e.Token, conn.RemoteAddr())
		_, _ = io.Copy(struct{ io.Writer }{conn}, struct{ io.Reader }{conn}) // the wrappers prevent splice
	})
	return e, nil
})

type pingRequest struct {
	To     echo
	Length time.Duration // how long to measure round trips
}

type pingResult struct {
	From netip.Addr    // the client's address, as the server saw it
	RTT  time.Duration // the median
}

var opPing = define("ping", func(_ *agent, q pingRequest, _ *stream) (p pingResult, err error) {
	conn, err := net.DialTimeout("tcp", q.To.Addr, dialLimit)
	if err != nil {
		return p, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(dialLimit))
	in := bufio.NewReader(conn)
	var token, from string
	if _, err := fmt.Fscanln(in, &token, &from); err != nil || token != q.To.Token {
		return p, fmt.Errorf("%s leads to another server", q.To.Addr)
	}
	addr, err := netip.ParseAddrPort(from)
	if err != nil {
		return p, err
	}
	p.From = addr.Addr()
	var sample []time.Duration
	for begin := time.Now(); time.Since(begin) < q.Length; {
		start := time.Now()
		if _, err := conn.Write([]byte{0}); err != nil {
			return p, err
		}
		if _, err := in.ReadByte(); err != nil {
			return p, err
		}
		sample = append(sample, time.Since(start))
	}
	if slices.Sort(sample); len(sample) > 0 {
		p.RTT = sample[len(sample)/2]
	}
	return p, nil
})

// checkNetwork checks that every host can connect to every host with nodes, and records the source addresses. If probe
// is positive, each host then measures the round trip to the next host with nodes for that long.
func (s *Site) checkNetwork(ctx context.Context, probe time.Duration) error {
	servers := s.nodeHosts()
	echoes := make([]echo, len(servers))
	err := each(servers, func(i int, to *remote) (err error) {
		if echoes[i], err = opEcho.call(ctx, to, true); err != nil {
			return err
		}
		for _, from := range s.hosts {
			p, err := opPing.call(ctx, from, pingRequest{To: echoes[i]})
			if ctx.Err() != nil {
				return context.Cause(ctx)
			} else if err != nil {
				return fmt.Errorf("%s cannot connect to %s (%w); open the ephemeral TCP ports in the firewall, or "+
					"give an address that all hosts can reach, as in %s=IP", from.title(), to.title(), err, to.name)
			}
			to.seen[from] = p.From
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i := 0; i < len(s.hosts) && probe > 0 && len(servers) > 0; i++ { // one at a time: hosts may share cores
		from := s.hosts[i]
		next := (slices.Index(servers, from) + 1) % len(servers)
		p, err := opPing.call(ctx, from, pingRequest{echoes[next], probe})
		if err != nil {
			return err
		}
		from.note(func(h *env.Host) { h.RTTP50 = int64(p.RTT) })
	}
	return each(servers, func(_ int, r *remote) error { return opEcho.do(ctx, r, false) })
}
