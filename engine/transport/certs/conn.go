package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"
)

// resolve returns the configuration for one connection: the result of c.GetConfigForClient if there is one, and
// otherwise c. If that result has no verification callbacks, it inherits them from c. Otherwise a revocation check that
// a program has added to a configuration from Files.Load would never run.
func resolve(c *tls.Config, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if c.GetConfigForClient == nil {
		return c, nil
	}
	now, err := c.GetConfigForClient(hello)
	if err != nil {
		return nil, fmt.Errorf("certs: GetConfigForClient: %w", err)
	}
	if now == nil {
		return c, nil
	}
	now = now.Clone()
	if now.VerifyPeerCertificate == nil {
		now.VerifyPeerCertificate = c.VerifyPeerCertificate
	}
	if now.VerifyConnection == nil {
		now.VerifyConnection = c.VerifyConnection
	}
	return now, nil
}

// forHandshake returns a copy of c with the settings that this package depends on. It turns off crypto/tls's own
// certificate check and the callbacks, because checkPeer runs them after the handshake instead. That lets the transport
// tell the other side why it was rejected.
func forHandshake(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.GetConfigForClient, c.VerifyPeerCertificate, c.VerifyConnection = nil, nil, nil
	// Don't advertise the trusted authorities. A client would then withhold a certificate from any other authority, and
	// would get a misleading "no certificate" error.
	c.ClientCAs = nil
	c.MinVersion = tls.VersionTLS13
	c.ClientAuth, c.InsecureSkipVerify = tls.RequestClientCert, true
	c.SessionTicketsDisabled = true // every new connection must present its certificate
	return c
}

// Server runs the server side of the TLS handshake on raw and verifies the other side's certificate. If the handshake
// succeeds but the certificate is rejected, Server returns both the connection and the error, so that the caller can
// send the reason.
func Server(ctx context.Context, raw net.Conn, c *tls.Config) (*tls.Conn, Identity, error) {
	initial := forHandshake(c)
	initial.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now, err := resolve(c, hello)
		if err != nil {
			return nil, err
		}
		c = now
		return forHandshake(c), nil
	}
	conn := tls.Server(raw, initial)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, Identity{}, err
	}
	who, err := checkPeer(conn.ConnectionState(), c, clientAuthority(c))
	return conn, who, err
}

// Client is like Server, but runs the client side of the handshake.
func Client(ctx context.Context, raw net.Conn, c *tls.Config) (*tls.Conn, Identity, error) {
	c, err := resolve(c, &tls.ClientHelloInfo{Conn: raw})
	if err != nil {
		return nil, Identity{}, err
	}
	conn := tls.Client(raw, forHandshake(c))
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, Identity{}, err
	}
	who, err := checkPeer(conn.ConnectionState(), c, serverAuthority(c))
	return conn, who, err
}

// clientAuthority returns the pool that verifies the side that has dialed.
func clientAuthority(c *tls.Config) *x509.CertPool { return cmp.Or(c.ClientCAs, c.RootCAs) }

// serverAuthority returns the pool that verifies the side that has accepted.
func serverAuthority(c *tls.Config) *x509.CertPool { return cmp.Or(c.RootCAs, c.ClientCAs) }

// checkPeer verifies the other side's certificate, and then passes the verified chains to the callbacks of c.
func checkPeer(s tls.ConnectionState, c *tls.Config, authority *x509.CertPool) (Identity, error) {
	p := peer{state: s}
	if err := p.verify(c, authority); err != nil {
		return Identity{}, err
	}
	return IdentityOf(s.PeerCertificates[0])
}

// peer is the other side of a connection. It remembers the verified chains, because checking signatures is slow.
type peer struct {
	state     tls.ConnectionState
	authority *x509.CertPool // the pool that state.VerifiedChains lead to
	until     time.Time      // when the first certificate in those chains expires; zero before the first verification
}

func (p *peer) verify(c *tls.Config, authority *x509.CertPool) error {
	s := &p.state
	var err error
	if authority != p.authority || time.Now().After(p.until) {
		if s.VerifiedChains, err = verifyChain(s.PeerCertificates, authority); err != nil {
			return err
		}
		p.authority = authority
		p.until = slices.MinFunc(slices.Concat(s.VerifiedChains...), byExpiry).NotAfter
	}
	if c.VerifyPeerCertificate != nil {
		var raw [][]byte
		for _, cert := range s.PeerCertificates {
			raw = append(raw, cert.Raw)
		}
		err = c.VerifyPeerCertificate(raw, s.VerifiedChains)
	}
	if err == nil && c.VerifyConnection != nil {
		err = c.VerifyConnection(*s)
	}
	if leaf := s.PeerCertificates[0]; err != nil {
		return fmt.Errorf("certs: the certificate of %q was rejected: %w", leaf.Subject.CommonName, err)
	}
	return nil
}

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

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
