package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/paxbench/paxbench/wire"
)

// Own returns the identity in the first certificate of c. It does not verify the certificate.
func Own(c *tls.Config) (Identity, error) {
	own, err := presented(c)
	if err != nil {
		return Identity{}, err
	}
	return IdentityOf(own[0])
}

// Current returns the certificate that a new connection would present, taking renewals into account.
func Current(c *tls.Config) (*x509.Certificate, error) {
	r := Inspect(c, 0)
	if r.Certificate == nil {
		return nil, r.Problem
	}
	return r.Certificate, nil
}

// Report describes the certificate that a TLS configuration presents.
type Report struct {
	Certificate *x509.Certificate     // nil if there is none
	Chains      [][]*x509.Certificate // the certificate's verified chains, if it has any
	Problem     error                 // why other nodes would reject the certificate, or nil

	// Refused says why the latest reload of the certificate files failed, or is nil if it succeeded. If the
	// configuration is not from Files.Load, Refused is the error from its GetConfigForClient.
	Refused error

	// Trusted lists the trusted authorities. It is nil unless the configuration is from Files.Load, because an
	// x509.CertPool does not reveal its certificates.
	Trusted []*x509.Certificate
}

// Inspect checks the certificate that a new connection of the given node would present. The node is 0 for a client. If
// c is from Files.Load, Inspect first reloads the files.
func Inspect(c *tls.Config, node wire.NodeID) Report {
	in := &inspection{node: node}
	now, err := resolve(c, &tls.ClientHelloInfo{Conn: in})
	r := Report{Refused: cmp.Or(err, in.refused), Trusted: in.trusted}
	if err == nil {
		c = now
	}
	own, err := presented(c)
	if err != nil {
		r.Problem = err
		return r
	}
	r.Certificate = own[0]
	who, err := IdentityOf(r.Certificate)
	if err == nil && node != 0 && who.Node != node {
		err = wrongHolder(node, who)
	}
	r.Chains, r.Problem = verifyOwn(c)
	if c.RootCAs == nil && errors.Is(r.Problem, ErrAuthority) {
		// A single-node cluster may set only ClientCAs, which need not include the node's own authority.
		r.Problem = nil
	}
	r.Problem = cmp.Or(err, r.Problem)
	return r
}

// Authority returns the authority whose expiry will invalidate the certificate, or nil if there is no verified chain. A
// chain ends when any of its authorities expires, so Authority picks the chain that ends last, and returns the
// authority that ends it.
func (r *Report) Authority() (last *x509.Certificate) {
	for _, chain := range r.Chains {
		signers := chain[min(1, len(chain)-1):] // a self-signed certificate is its own authority
		first := slices.MinFunc(signers, byExpiry)
		if last == nil || first.NotAfter.After(last.NotAfter) {
			last = first
		}
	}
	return last
}

// inspection is a fake net.Conn that Inspect passes to GetConfigForClient. A configuration from Files.Load recognizes
// it and stores its own state in the fields. This works even if the program has cloned or wrapped that configuration.
type inspection struct {
	net.Conn // nil, because there is nothing to read or write

	node    wire.NodeID
	refused error
	trusted []*x509.Certificate
}

func (*inspection) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
func (*inspection) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// verifyOwn verifies the first certificate of c against the authorities that c trusts.
func verifyOwn(c *tls.Config) ([][]*x509.Certificate, error) {
	own, err := presented(c)
	if err != nil {
		return nil, err
	}
	return verifyChain(own, cmp.Or(c.RootCAs, c.ClientCAs))
}

// presented returns the first certificate of c, followed by its intermediates.
func presented(c *tls.Config) (all []*x509.Certificate, err error) {
	if len(c.Certificates) == 0 || len(c.Certificates[0].Certificate) == 0 {
		return nil, errors.New("certs: the configuration has no certificate")
	}
	for _, der := range c.Certificates[0].Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("certs: %w", err)
		}
		all = append(all, cert)
	}
	return all, nil
}
