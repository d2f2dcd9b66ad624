package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"time"
)

// Recheck repeats the handshake's check of the other side once a second, until ctx ends. It closes each connection whose
// certificate has expired, is from an authority that c no longer trusts, or is rejected by a callback of c. A holder whose
// certificate was renewed just connects again.
//
// open returns the connections that are open and have finished their handshakes.
func Recheck(ctx context.Context, c *tls.Config, log *slog.Logger, open func() (accepted, dialed []*tls.Conn)) {
	var last map[*tls.Conn]*peer
	for tick := time.Tick(reloadInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		r := round{config: c, last: last, valid: map[*tls.Conn]*peer{}}
		accepted, dialed := open()
		r.check(accepted, clientAuthority)
		r.check(dialed, serverAuthority)
		if r.closed > 0 {
			log.Info("closed connections whose certificates are no longer accepted", "connections", r.closed, "err", r.cause)
		}
		last = r.valid
	}
}

// round is one check of all connections.
type round struct {
	config      *tls.Config
	last, valid map[*tls.Conn]*peer // the connections that have passed the previous round, and this one
	closed      int
	cause       error // why the first connection was closed
}

func (r *round) check(conns []*tls.Conn, authority func(*tls.Config) *x509.CertPool) {
	for _, conn := range conns {
		p := r.last[conn]
		if p == nil {
			p = &peer{state: conn.ConnectionState()}
		}
		now, err := resolve(r.config, &tls.ClientHelloInfo{Conn: conn.NetConn(), ServerName: p.state.ServerName})
		if err == nil {
			err = p.verify(now, authority(now))
		}
		if err == nil {
			r.valid[conn] = p
			continue
		}
		_ = conn.NetConn().Close() // an orderly close of TLS would wait for the other side
		r.closed++
		r.cause = cmp.Or(r.cause, err)
	}
}
