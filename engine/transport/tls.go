package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/await"
	"github.com/paxbench/paxbench/wire"
)

// This file adds TLS and certificate checks underneath the rest of the protocol. A connection's first byte shows
// whether it uses TLS. The protocol is the same with and without it.

// tlsFirstByte is the first byte of a TLS connection. None of our preambles starts with it.
const tlsFirstByte = 22

// secure detects whether an accepted connection uses TLS and, if so, runs the TLS handshake. It returns the reader from
// which to read the preamble.
func (t *TCP) secure(u *undecided) (io.Reader, error) {
	var b [1]byte
	if n, err := u.raw.Read(b[:]); n == 0 {
		return nil, err
	}
	first := io.MultiReader(bytes.NewReader(b[:]), u.raw)
	switch {
	case b[0] != tlsFirstByte && t.c.TLS != nil && !t.c.Plain:
		return nil, Refuse(RejectPlain, "the connection does not use TLS, which this node requires")
	case b[0] != tlsFirstByte:
		u.who.Role = certs.Admin
		return first, nil
	case t.c.TLS == nil:
		_, _ = u.raw.Write([]byte(denial)) // best effort: a non-TLS answer tells the other side that TLS is off
		return nil, &rejection{RejectGarbage, errors.New("the connection uses TLS, but this node has no certificate")}
	}
	u.valid = true
	t.allowStep(u.raw)
	conn, who, err := certs.Server(t.ctx, &replayed{u.raw, first}, t.c.TLS)
	if conn == nil {
		return nil, &rejection{RejectGarbage, fmt.Errorf("TLS handshake: %w", err)}
	}
	t.allowStep(u.raw)
	u.conn, u.who = conn, who
	if err != nil {
		return nil, &rejection{reasonOfCert(err), err}
	}
	return conn, nil
}

// replayed is a connection whose first byte was already read to detect TLS. Its Read method returns that byte again.
type replayed struct {
	net.Conn
	first io.Reader
}

func (r *replayed) Read(p []byte) (int, error) { return r.first.Read(p) }

func reasonOfCert(err error) Reject {
	switch {
	case errors.Is(err, certs.ErrMissing):
		return RejectNoCert
	case errors.Is(err, certs.ErrExpired):
		return RejectExpired
	case errors.Is(err, certs.ErrAuthority):
		return RejectAuthority
	}
	return RejectIdentity
}

// authorize checks that the other side's certificate allows what it asks for. A peer needs the certificate of the node
// that it claims to be, and a client needs a certificate with a role.
func (u *undecided) authorize(o *opening) error {
	switch {
	case u.conn == u.raw: // without TLS there is nothing to check
	case o.peer && u.who.Node != o.from:
		return Refuse(RejectIdentity, "the certificate %s cannot be used to connect as node %d", u.who, o.from)
	case o.reader && u.who.Node != 0: // it joins or rebuilds its store; see docs/operate/security.md
		u.who.Role = certs.Read
	case !o.peer && u.who.Role == certs.None:
		return Refuse(RejectIdentity, "the certificate %s cannot be used to connect as a client", u.who)
	}
	return nil
}

// dialPeer connects to one resolved ip:port address. If TLS is on, it verifies that the other side's certificate
// belongs to the given node. With Config.Plain, it falls back to plain TCP if the peer does not use TLS.
func (t *TCP) dialPeer(ctx context.Context, d *net.Dialer, end string, id wire.NodeID) (net.Conn, error) {
	raw, err := connect(ctx, d, end)
	if err != nil || t.c.TLS == nil {
		return raw, err
	}
	conn, who, err := certs.Client(ctx, raw, t.c.TLS)
	if err == nil && who.Node != id {
		err = fmt.Errorf("transport: %s has a certificate %s, not of node %d", end, who, id)
	}
	if err == nil {
		await.Progress(ctx)
		return conn, nil
	}
	raw.Close()
	if t.c.Plain && certs.MayBePlain(err) && ctx.Err() == nil {
		await.Progress(ctx)
		return connect(ctx, d, end)
	}
	return nil, fmt.Errorf("transport: TLS: %w", err)
}

// tlsConns returns the open connections that use TLS.
func (t *TCP) tlsConns() (accepted, dialed []*tls.Conn) {
	for _, l := range *t.links.Load() {
		if c := l.current(); c != nil {
			dialed = appendTLS(dialed, c.raw)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.peersIn {
		accepted = appendTLS(accepted, c.in.raw)
	}
	for c := range t.clients {
		accepted = appendTLS(accepted, c.raw)
	}
	return accepted, dialed
}

func appendTLS(conns []*tls.Conn, c net.Conn) []*tls.Conn {
	if secured, ok := c.(*tls.Conn); ok {
		return append(conns, secured)
	}
	return conns
}

// ErrNoTLS means that the client is configured for TLS but the node is not.
var ErrNoTLS = errors.New("does not use TLS: leave the certificate out (--tls), or give the node one")

// clientTLS runs the TLS handshake for a client connection, and verifies that the other side has a node certificate.
func clientTLS(ctx context.Context, raw net.Conn, c *tls.Config, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, who, err := certs.Client(ctx, raw, c)
	switch {
	case err == nil && who.Node != 0:
		await.Progress(ctx)
		return conn, nil
	case err == nil:
		err = fmt.Errorf("%s has a certificate %s, not of a node", addrOf(raw), who)
	case certs.IsPlain(err):
		err = fmt.Errorf("%s %w: %w", addrOf(raw), ErrNoTLS, err)
	}
	raw.Close()
	return nil, err
}
