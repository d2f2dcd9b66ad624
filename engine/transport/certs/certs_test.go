package certs

import (
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestIdentityOf checks the parsing of identity URIs. A certificate must be rejected if it has no identity, two node
// IDs or an unknown role.
func TestIdentityOf(t *testing.T) {
	for names, want := range map[string]Identity{
		"paxbench:node:3":                                {Node: 3},
		"paxbench:client:write":                          {Role: Write},
		"paxbench:node:3 paxbench:client:read":           {Node: 3, Role: Read},
		"spiffe://example.org/a paxbench:client:admin":   {Role: Admin},
		"paxbench:client:read paxbench:client:admin":     {Role: Admin},
		"paxbench://corp.example/node/3":                 {Node: 3},
		"paxbench://corp.example/client/read":            {Role: Read},
		"paxbench://corp.example/node/3 paxbench:node:3": {Node: 3},
		"paxbench://corp.example/node/3 paxbench:node:4": {},
		"paxbench://corp.example/node/3/4":               {},
		"paxbench://node/3":                              {},
		"paxbench:node:0":                                {},
		"paxbench:node:1 paxbench:node:2":                {},
		"paxbench:client:root":                           {},
		"paxbench:operator":                              {},
		"spiffe://example.org/node/3":                    {},
	} {
		c := &x509.Certificate{}
		for name := range strings.FieldsSeq(names) {
			u, err := url.Parse(name)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, u)
		}
		if got, err := IdentityOf(c); got != want || (err == nil) != (want != Identity{}) {
			t.Errorf("%s: %v, %v", names, got, err)
		}
	}
}

// TestAuthorityStays checks that reopening an authority keeps its key, so that earlier certificates stay valid, and
// that issued keys are readable only by their owner.
func TestAuthorityStays(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	for name, who := range map[string]Identity{"node-1": {Node: 1}, "admin": {Role: Admin}} {
		a, err := OpenAuthority(dir, time.Hour)
		if err == nil {
			err = a.Issue(name, who, time.Hour)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	pool := x509.NewCertPool()
	text, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil || !pool.AppendCertsFromPEM(text) {
		t.Fatal(err)
	}
	for _, name := range []string{"node-1", "admin"} {
		der, err := readPEM(filepath.Join(dir, name+".crt"))
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(der)
		if err == nil {
			_, err = c.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if info, err := os.Stat(filepath.Join(dir, name+".key")); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}

// readPEM returns the first certificate in a PEM file.
func readPEM(name string) ([]byte, error) {
	text, err := readFile(name)
	if err != nil {
		return nil, err
	}
	all, err := parseCertificates(name, text)
	if err != nil {
		return nil, err
	}
	return all[0].Raw, nil
}
