package transport

import (
	"crypto/tls"
	"io"
	"maps"
	"net"
	"time"

	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
)

// This file checks that peer connections deliver what is written to them. TCP cannot tell, because a proxy or a tunnel
// acknowledges bytes itself and may then lose them.
//
// Each side checks its connections once per checkEvery. The sender sends a ping at every check. The receiver replies
// with one byte, called a receipt, once per check if any bytes have arrived. Any bytes count, so a slow link stays up
// even while its pings wait behind a large frame. Either side closes a connection that has been silent for deadChecks
// checks.
//
// The receiver appends a first receipt to its handshake answer, and the sender's first ping follows at once. v0.9.0 checks a
// connection only after it has seen them.
//
// Time is counted in checks, not read from a clock, so a node that was paused does not blame its peers.

const (
	checkEvery = 500 * time.Millisecond
	deadChecks = 10 // a connection that is silent for this many checks is closed
	lateChecks = 5  // a connection that is silent for this many checks is not reported as working

	receipt   = 0x06
	pingCount = 1<<32 - 1 // a message with this frame count is a ping and has no frames
)

// pingMessage is a ping, including fastrpc's request ID.
var pingMessage = []byte{0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff}

// pulse tracks whether bytes arrive on a connection.
type pulse struct {
	silent atomic.Int32 // number of checks since bytes last arrived
}

// beat notes that bytes have arrived, and reports whether they are the first since the last check.
func (p *pulse) beat() bool { return p.silent.Load() != 0 && p.silent.Swap(0) != 0 }

// dead records one more check, and reports whether the connection has now been silent for deadChecks checks. It reports
// this only once.
func (p *pulse) dead() bool { return p.silent.Add(1) == deadChecks+1 }

func (p *pulse) late() bool { return p.silent.Load() > lateChecks }

// linkWorks reports whether the connections with a peer are known to deliver data. out means that the peer has recently
// confirmed that this node's data arrives, and in means that the peer's data has recently arrived.
func (t *TCP) linkWorks(id wire.NodeID) (out, in bool) {
	o, i := t.link(id).current(), t.inbound(id)
	return o != nil && !o.pulse.late(), i != nil && !i.pulse.late()
}

// current returns the link's connection. It returns nil if there is none, or if l is nil.
func (l *link) current() *peerOut {
	if l != nil {
		if c := l.slot.conn.Load(); c != nil && c.link == l {
			return c
		}
	}
	return nil
}

// inbound returns the connection from a peer, or nil if there is none.
func (t *TCP) inbound(id wire.NodeID) *peerIn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peersIn[id]
}

// watchLinks runs the liveness check until the transport is closed.
func (t *TCP) watchLinks() {
	defer t.running.Done()
	await.Every(t.ctx.Done(), t.c.checkEvery, t.checkLinks)
}

// checkLinks runs one check of every peer connection. It never waits for the network.
func (t *TCP) checkLinks() {
	for id, l := range *t.links.Load() {
		switch c := l.current(); {
		case c == nil:
		case c.pulse.dead():
			t.cut(c.raw, id, "the peer does not confirm that data arrives")
		default:
			c.pingDue.Store(true)
			l.slot.arm()
		}
	}
	t.mu.Lock()
	inbound := maps.Clone(t.peersIn)
	t.mu.Unlock()
	for id, c := range inbound {
		if c.pulse.dead() {
			t.cut(c.in.raw, id, "no data arrives from the peer")
		}
	}
}

// cut closes a dead connection. The connection's reader then cleans up, and its sender dials again.
func (t *TCP) cut(c net.Conn, peer wire.NodeID, why string) {
	t.rateLogger.warn("peer connection hangs and is replaced; if this repeats, check the peer and any proxy in between",
		"node", t.c.Self, "peer", peer, "remote", addrOf(c), "err", why)
	if s, ok := c.(*tls.Conn); ok {
		c = s.NetConn() // closing the TLS layer would first write to the dead connection
	}
	c.Close()
}

// readReceipts consumes the peer's receipts until the connection fails or other data arrives. It returns that data.
func (c *peerOut) readReceipts(p []byte) (int, error) {
	for {
		n, err := c.raw.Read(p)
		for _, b := range p[:n] {
			if b != receipt {
				return n, err
			}
		}
		if err != nil {
			return 0, err
		}
		c.pulse.beat()
	}
}

// arrived notes that bytes have arrived from the peer, and sends a receipt if one is due.
func (c *peerIn) arrived() {
	if c.in.inFrame && c.t.arriving != nil {
		c.t.arriving(c.from)
	}
	if c.pulse.beat() {
		c.sendReceipt()
	}
}

// sendReceipt confirms to the peer that its data arrives. It ignores errors, because the peer closes a connection on
// which no receipts arrive.
func (c *peerIn) sendReceipt() {
	c.in.raw.SetWriteDeadline(time.Now().Add(c.t.c.WriteTimeout))
	_, _ = c.in.raw.Write(c.answer[handshakeSize:])
}

// watchBelowTLS makes the liveness check count raw bytes from the network instead of decrypted ones. TLS delivers
// nothing until a record is complete, which can take a long time on a slow link.
func (c *peerIn) watchBelowTLS() {
	if s, ok := c.in.raw.(*tls.Conn); ok {
		if r, ok := s.NetConn().(*replayed); ok {
			r.first = watchedReader{r.first, c}
		}
	}
}

type watchedReader struct {
	from io.Reader
	c    *peerIn
}

func (r watchedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if n > 0 {
		r.c.arrived()
	}
	return n, err
}
