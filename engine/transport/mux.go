package transport

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/await"
)

// undecided is an accepted connection that has not yet identified itself as a peer or a client.
type undecided struct {
	raw     net.Conn
	conn    net.Conn       // raw, or the TLS connection on top of it; used only by TCP.decide
	who     certs.Identity // the identity in the certificate; without TLS, the role is Admin
	since   int64          // accept time on the monotonic clock
	valid   bool           // it began like a TLS handshake, or with a valid introduction; used only by TCP.decide
	evicted bool           // guarded by TCP.mu
}

// accept accepts connections until the listener is closed.
func (t *TCP) accept() {
	defer t.running.Done()
	pause := time.Duration(0)
	for {
		raw, err := t.listener.Accept()
		if err == nil {
			pause = 0
			t.admit(raw)
			continue
		}
		if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		// The process is probably out of descriptors or memory. Retry, because other connections will eventually end.
		t.reject(RejectAccept, "", err)
		pause = min(max(2*pause, time.Millisecond), 100*time.Millisecond)
		if await.Sleep(t.ctx, pause) != nil {
			return
		}
	}
}

// admit starts a goroutine that identifies a new connection. If there are too many unidentified connections, it evicts
// the oldest. Peers identify themselves immediately, so the oldest is the least likely to be a peer.
func (t *TCP) admit(raw net.Conn) {
	u := &undecided{raw: raw, conn: raw, since: monotonic()}
	var oldest *undecided
	most := t.undecidedMax(raw)
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		raw.Close()
		return
	}
	if len(t.undecided) >= most {
		oldest = t.undecided[0]
		oldest.evicted = true
		t.undecided = t.undecided[1:]
	}
	t.undecided = append(t.undecided, u)
	t.running.Add(1)
	t.mu.Unlock()
	if oldest != nil {
		t.reject(RejectEvicted, addrOf(oldest.raw), errors.New("too many connections have not identified themselves"))
		oldest.raw.Close()
	}
	go t.decide(u)
}

// decide reads the first bytes of a connection, and then serves it as a peer or a client, or rejects it.
func (t *TCP) decide(u *undecided) {
	defer t.running.Done()
	tuneSocket(u.raw, clientUserTimeout(t.c.WriteTimeout))
	t.allowStep(u.raw)
	first, err := t.secure(u)
	var o opening
	if err == nil {
		o, err = readOpening(first, t.c.Cluster, t.c.Self, t.known)
	}
	if err == nil {
		u.valid, err = true, u.authorize(&o)
	}
	if err == nil && o.peer {
		err = t.checkPeer(u.conn, &o)
	}
	if err == nil {
		err = u.raw.SetReadDeadline(time.Time{})
	}
	switch {
	case err != nil:
		t.refuse(u, err)
	case o.purpose == purposeAsk:
		t.markDecided(u)
		hangUp(u.conn)
	case o.peer && t.markDecided(u):
		t.servePeer(u.conn, o.from)
	case o.peer: // evicted and closed during the handshake
	default:
		t.serveClient(u)
	}
}

// handshakesPerTimeout is the number of concurrent handshakes that adds one FirstBytesTimeout to each of them. They
// share the CPUs and the link, and a handshake that is cut off comes back as a new one.
const handshakesPerTimeout = 100

// allowStep sets the deadline for the next step in the handshake of an accepted connection.
func (t *TCP) allowStep(c net.Conn) {
	t.mu.Lock()
	factor := time.Duration(1 + len(t.undecided)/handshakesPerTimeout)
	t.mu.Unlock()
	c.SetReadDeadline(time.Now().Add(factor * t.c.FirstBytesTimeout))
}

// markDecided removes u from the unidentified connections. It returns false if u had already been evicted.
func (t *TCP) markDecided(u *undecided) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(t.undecided, u); i >= 0 {
		t.undecided = slices.Delete(t.undecided, i, i+1)
	}
	return !u.evicted
}

// refuse closes a connection that failed its handshake. If the other side speaks our protocol, refuse first sends it
// the reason. The connection counts toward UndecidedMax until the reason has been sent.
func (t *TCP) refuse(u *undecided, err error) {
	addr := addrOf(u.raw)
	r, blame := err.(*rejection)
	switch {
	case blame && r.reason != RejectGarbage:
		t.count.reject(r.reason)
		log, key := &t.rateLogger, r.reason.String()+ipOf(u.raw).String()+r.err.Error()
		if u.valid && slices.Contains([]Reject{RejectSettings, RejectFounding, RejectForgotten, RejectVersion}, r.reason) {
			log, key = &t.dialLogger, r.err.Error() // Config.Admit gives the same verdict when this node dials
		}
		log.warnOnce(key, "peer refused", "node", t.c.Self, "reason", r.reason.String(), "remote", addr, "err", r.err)
		deny(u.conn, r.reason)
		t.markDecided(u)
		return
	case !t.markDecided(u) || t.ctx.Err() != nil: // this side closed the connection
	case blame && isTimeout(err) && u.valid:
		t.reject(RejectSilent, addr, r.err)
	case (!blame || u.valid) && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)):
		// The other side gave up, or disconnected without sending anything, as health checks do. That is not worth
		// logging.
		t.count.reject(RejectSilent)
	case blame:
		t.reject(r.reason, addr, err)
	default:
		t.reject(RejectSilent, addr, err)
	}
	u.raw.Close()
}

// serveClient starts a ClientConn for u, or rejects u if a limit has been reached.
func (t *TCP) serveClient(u *undecided) {
	ip := ipOf(u.raw)
	t.mu.Lock()
	serve := t.clientServer
	var why Reject
	switch {
	case t.closed || u.evicted:
		t.mu.Unlock()
		t.markDecided(u)
		u.raw.Close()
		return
	case serve == nil:
		why = RejectNoServer
	case fileNumber(u.raw) >= t.clientFileLimit():
		why = RejectFiles
	case len(t.clients) >= t.c.ClientsMax:
		why = RejectTotal
	case t.perAddr[ip] >= t.c.ClientsPerAddrMax:
		why = RejectAddress
	default:
		c := t.newServerConn(u.conn, u.who)
		t.clients[c] = struct{}{}
		t.perAddr[ip]++
		t.running.Add(1)
		t.mu.Unlock()
		t.markDecided(u)
		c.start(serve, func() { t.clientGone(c, ip) })
		return
	}
	t.mu.Unlock()
	t.refuseClient(why, u.conn)
	t.markDecided(u)
}

// clientGone unregisters a client connection that has ended.
func (t *TCP) clientGone(c *ClientConn, ip netip.Addr) {
	t.mu.Lock()
	delete(t.clients, c)
	if t.perAddr[ip]--; t.perAddr[ip] == 0 {
		delete(t.perAddr, ip)
	}
	t.mu.Unlock()
	t.running.Done()
}

func addrOf(c net.Conn) string {
	if a := c.RemoteAddr(); a != nil {
		return a.String()
	}
	return ""
}

// ipOf returns the remote IP address, to which ClientsPerAddrMax applies.
func ipOf(c net.Conn) netip.Addr {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
