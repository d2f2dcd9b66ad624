// Package certs authenticates nodes and clients with X.509 certificates.
//
// Each cluster has its own certificate authority and trusts no other. A certificate identifies its holder with a URI:
//
//	paxbench:node:3        node 3, as seen by other nodes and by clients
//	paxbench:client:read   a client that may read (queries, status, subscriptions)
//	paxbench:client:write  a client that may also write
//	paxbench:client:admin  a client that may also change the membership
//
// Host names in a certificate are ignored, because a node keeps its identity when it moves to another address.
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

// IdentityOf returns the identity that a certificate's URIs specify. It does not verify the certificate.
func IdentityOf(c *x509.Certificate) (i Identity, err error) {
	for _, u := range c.URIs {
		if u.Scheme != scheme {
			continue
		}
		kind, name, _ := strings.Cut(u.Opaque, ":")
		switch kind {
		case "node":
			n, err := strconv.ParseUint(name, 10, 32)
			if err != nil || n == 0 || i.Node != 0 {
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
	if len(s.PeerCertificates) == 0 {
		return Identity{}, ErrMissing
	}
	leaf := s.PeerCertificates[0]
	o := x509.VerifyOptions{Roots: authority, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if authority == nil {
		o.Roots = x509.NewCertPool() // never fall back to the system roots
	}
	for _, c := range s.PeerCertificates[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(o); err != nil {
		if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
			return Identity{}, fmt.Errorf("%w: valid from %s to %s", ErrExpired, leaf.NotBefore.Format(time.RFC3339),
				leaf.NotAfter.Format(time.RFC3339))
		}
		return Identity{}, fmt.Errorf("%w: %w", ErrAuthority, err)
	}
	return IdentityOf(leaf)
}
