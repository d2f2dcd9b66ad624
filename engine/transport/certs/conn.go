package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"syscall"
)

// connConfig returns the TLS configuration for one connection, and the authorities to trust. It starts from the
// caller's configuration and overrides the settings that this package depends on. It disables crypto/tls's own
// certificate check, because Verify runs after the handshake instead, which lets the transport tell the other side why
// it was rejected.
func connConfig(c *tls.Config, server bool) (*tls.Config, *x509.CertPool) {
	if c.GetConfigForClient != nil {
		if now, err := c.GetConfigForClient(&tls.ClientHelloInfo{}); err == nil && now != nil {
			c = now
		}
	}
	authority, other := c.RootCAs, c.ClientCAs
	if server {
		authority, other = other, authority
	}
	if authority == nil {
		authority = other
	}
	c = c.Clone()
	c.GetConfigForClient = nil
	// Don't advertise the trusted authorities. A client would then withhold a certificate from any other authority, and
	// would get a misleading "no certificate" error.
	c.ClientCAs = nil
	c.MinVersion = tls.VersionTLS13
	c.ClientAuth, c.InsecureSkipVerify = tls.RequestClientCert, true
	c.SessionTicketsDisabled = true // every new connection must present its certificate
	return c, authority
}

// Server runs the server side of the TLS handshake on raw and verifies the other side's certificate. If the handshake
// succeeds but the certificate is rejected, Server returns both the connection and the error, so that the caller can
// send the reason.
func Server(ctx context.Context, raw net.Conn, c *tls.Config) (*tls.Conn, Identity, error) {
	c, authority := connConfig(c, true)
	return handshake(ctx, tls.Server(raw, c), authority)
}

// Client is like Server, but runs the client side of the handshake.
func Client(ctx context.Context, raw net.Conn, c *tls.Config) (*tls.Conn, Identity, error) {
	c, authority := connConfig(c, false)
	return handshake(ctx, tls.Client(raw, c), authority)
}

func handshake(ctx context.Context, conn *tls.Conn, authority *x509.CertPool) (*tls.Conn, Identity, error) {
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, Identity{}, err
	}
	s := conn.ConnectionState()
	who, err := Verify(&s, authority)
	return conn, who, err
}

// IsPlain reports whether a handshake failed because the other side answered with something other than TLS.
func IsPlain(err error) bool {
	var other tls.RecordHeaderError
	return errors.As(err, &other)
}

// MayBePlain is like IsPlain, but is also true if the other side closed the connection, as builds without TLS support
// do.
func MayBePlain(err error) bool {
	return IsPlain(err) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}
