package rig

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/paxbench/paxbench/engine/transport"
	"github.com/paxbench/paxbench/engine/transport/certs"
)

const Mbit = 1e6 / 8 // in bytes per second

func Shaped(bandwidth int64, roundTrip time.Duration) transport.Fault {
	return transport.Fault{Bandwidth: bandwidth, DelayMin: roundTrip / 2, DelayMax: roundTrip / 2}
}

// Authority makes certificates for a test.
type Authority struct {
	t   testing.TB
	dir string
	ca  *certs.Authority
}

func NewAuthority(t testing.TB) *Authority {
	a := &Authority{t: t, dir: t.TempDir()}
	var err error
	if a.ca, err = certs.OpenAuthority(a.dir, time.Hour); err != nil {
		t.Fatal(err)
	}
	return a
}

// Holds issues a certificate for who and loads it as a node or client would.
func (a *Authority) Holds(who certs.Identity, valid time.Duration) *tls.Config {
	a.t.Helper()
	name := strings.ReplaceAll(who.String(), " ", "-")
	err := a.ca.Issue(name, who, valid)
	if err != nil {
		a.t.Fatal(err)
	}
	c, err := certs.Beside(filepath.Join(a.dir, name)).Load()
	if err != nil {
		a.t.Fatal(err)
	}
	return c
}

// WithRoots returns a copy of c that trusts the same authorities as other.
func WithRoots(c, other *tls.Config) *tls.Config {
	c = c.Clone()
	c.GetConfigForClient = nil
	c.RootCAs = other.RootCAs
	c.ClientCAs = other.RootCAs
	return c
}
