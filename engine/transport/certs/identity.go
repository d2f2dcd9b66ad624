// Package certs authenticates nodes and clients with X.509 certificates.
//
// Each cluster has its own certificate authority and trusts no other. A certificate identifies its holder with a URI:
//
//	paxbench:node:3        node 3, as seen by other nodes and by clients
//	paxbench:client:read   a client that may read (queries, status, subscriptions)
//	paxbench:client:write  a client that may also write
//	paxbench:client:admin  a client that may also change the membership
//
// An authority with name constraints can only sign URIs that have a host. For such an authority, each URI has a second
// form, such as paxbench://corp.example/node/3 or paxbench://corp.example/client/read. The host may be any that the
// authority permits. Host names are not part of the identity, because a node keeps its identity when it moves.
//
// # Callbacks
//
// The VerifyPeerCertificate and VerifyConnection callbacks of a tls.Config run for every new connection, accepted or
// dialed, and receive the verified chains. A node runs them again once a second for each open connection, so they must be
// fast. Use them to reject revoked certificates. GetConfigForClient supplies the current configuration, and an error from
// it fails the connection. Unlike crypto/tls, this package also calls it before dialing, to inspect the certificate, and
// to check an open connection. Only the fields Conn and ServerName of its argument may be set then.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/paxbench/paxbench/wire"
)

// Role is a client's level of access. Each role includes the permissions of the roles before it.
type Role uint8

const (
	None  Role = iota
	Read       // may run queries, read the status and subscribe
	Write      // may also propose commands
	Admin      // may also change the membership
)

var roleNames = [...]string{"none", "read", "write", "admin"}

func (r Role) String() string { return roleNames[r] }

// ParseRole parses "read", "write" or "admin".
func ParseRole(s string) (Role, error) {
	for r := Read; r <= Admin; r++ {
		if s == r.String() {
			return r, nil
		}
	}
	return None, fmt.Errorf("role %q: need read, write or admin", s)
}

// Identity is the holder of a certificate. One certificate may identify both a node and a client.
type Identity struct {
	Node wire.NodeID // 0 if the holder is not a node
	Role Role        // None if the holder is not a client
}

const scheme = "paxbench"

func (i Identity) String() string {
	var names []string
	if i.Node != 0 {
		names = append(names, fmt.Sprintf("of node %d", i.Node))
	}
	if i.Role != None {
		names = append(names, fmt.Sprintf("of a client that may %s",
			map[Role]string{Read: "read", Write: "write", Admin: "administer"}[i.Role]))
	}
	if names == nil {
		return "of an unidentified holder"
	}
	return strings.Join(names, " and ")
}

// URIs returns the URIs that represent the identity in a certificate.
func (i Identity) URIs() (uris []*url.URL) {
	if i.Node != 0 {
		uris = append(uris, &url.URL{Scheme: scheme, Opaque: fmt.Sprintf("node:%d", i.Node)})
	}
	if i.Role != None {
		uris = append(uris, &url.URL{Scheme: scheme, Opaque: "client:" + i.Role.String()})
	}
	return uris
}

// urisAt is like URIs, but returns URIs of the form paxbench://host/node/3. If host is empty, it is the same as URIs.
func (i Identity) urisAt(host string) []*url.URL {
	uris := i.URIs()
	if host != "" {
		for _, u := range uris {
			*u = url.URL{Scheme: scheme, Host: host, Path: "/" + strings.Replace(u.Opaque, ":", "/", 1)}
		}
	}
	return uris
}

// IdentityOf returns the identity that a certificate's URIs specify. It does not verify the certificate.
func IdentityOf(c *x509.Certificate) (i Identity, err error) {
	for _, u := range c.URIs {
		if u.Scheme != scheme {
			continue
		}
		kind, name, _ := strings.Cut(u.Opaque, ":")
		if u.Host != "" {
			kind, name, _ = strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		}
		switch kind {
		case "node":
			n, err := strconv.ParseUint(name, 10, 32)
			if err != nil || n == 0 || i.Node != 0 && i.Node != wire.NodeID(n) {
				return Identity{}, fmt.Errorf("certs: %q does not name one node", u)
			}
			i.Node = wire.NodeID(n)
		case "client":
			r, err := ParseRole(name)
			if err != nil {
				return Identity{}, fmt.Errorf("certs: %q: %w", u, err)
			}
			i.Role = max(i.Role, r)
		default:
			return Identity{}, fmt.Errorf("certs: %q names neither a node nor a client", u)
		}
	}
	if i == (Identity{}) {
		return i, fmt.Errorf("certs: the certificate of %q has no URI %s:node:N or %[2]s:client:ROLE",
			c.Subject.CommonName, scheme)
	}
	return i, nil
}

// Errors that Verify returns for a rejected certificate.
var (
	ErrMissing   = errors.New("certs: no certificate")
	ErrExpired   = errors.New("certs: the certificate is not valid at this time")
	ErrAuthority = errors.New("certs: the certificate was signed by another authority")
)

// Verify checks the other side's certificate against authority, and returns its identity.
func Verify(s *tls.ConnectionState, authority *x509.CertPool) (Identity, error) {
	if _, err := verifyChain(s.PeerCertificates, authority); err != nil {
		return Identity{}, err
	}
	return IdentityOf(s.PeerCertificates[0])
}

// verifyChain verifies presented[0], using the rest of presented as intermediates. It returns the chains that lead to a
// root in the pool authority.
func verifyChain(presented []*x509.Certificate, authority *x509.CertPool) ([][]*x509.Certificate, error) {
	if len(presented) == 0 {
		return nil, ErrMissing
	}
	o := x509.VerifyOptions{Roots: authority, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if authority == nil {
		o.Roots = x509.NewCertPool() // never fall back to the system roots
	}
	for _, c := range presented[1:] {
		o.Intermediates.AddCert(c)
	}
	chains, err := presented[0].Verify(o)
	var invalid x509.CertificateInvalidError
	switch is := errors.As(err, &invalid); {
	case err == nil:
		return chains, nil
	case is && invalid.Reason == x509.Expired && invalid.Cert == presented[0]:
		return nil, fmt.Errorf("%w: %s", ErrExpired, validity(invalid.Cert))
	case is && invalid.Reason == x509.Expired:
		return nil, fmt.Errorf("%w: its authority %q is %s", ErrExpired, invalid.Cert.Subject.CommonName,
			validity(invalid.Cert))
	case is && invalid.Reason == x509.CANotAuthorizedForThisName:
		return nil, constraintError{err}
	}
	return nil, fmt.Errorf("%w: %w", ErrAuthority, err)
}

func validity(c *x509.Certificate) string {
	return fmt.Sprintf("valid from %s to %s", c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
}

// constraintError reports that a certificate violates its authority's name constraints. It matches ErrAuthority.
type constraintError struct{ cause error }

func (e constraintError) Error() string {
	return fmt.Sprintf("certs: the certificate does not meet the name constraints of its authority (%v); "+
		"use the URI %s://HOST/node/N or %[2]s://HOST/client/ROLE, with a host that the authority permits",
		e.cause, scheme)
}

func (e constraintError) Unwrap() []error { return []error{ErrAuthority, e.cause} }
