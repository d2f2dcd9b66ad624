package certs

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Authority is a minimal certificate authority for tests and small clusters. Protect its key file, because that key can
// issue a certificate for any node or client.
type Authority struct {
	dir     string
	cert    *x509.Certificate
	key     crypto.PrivateKey
	created bool
}

// OpenAuthority loads the authority from ca.crt and ca.key in dir. ca.crt may also hold other authorities'
// certificates, as it does during a rollover. If neither file exists, OpenAuthority creates a new authority whose
// lifetime is given by valid.
func OpenAuthority(dir string, valid time.Duration) (*Authority, error) {
	a := &Authority{dir: dir}
	certFile, keyFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key")
	cert, certErr := readFile(certFile)
	key, keyErr := readFile(keyFile)
	switch noCert, noKey := errors.Is(certErr, fs.ErrNotExist), errors.Is(keyErr, fs.ErrNotExist); {
	case noCert && noKey:
		return a, a.create(valid)
	case noCert && keyErr == nil:
		return nil, fmt.Errorf("certs: %s is missing, but the authority's key is there: copy ca.crt back from a node, "+
			"or use an empty directory for a new authority", certFile)
	case noKey && certErr == nil:
		return nil, fmt.Errorf("certs: %w; only the directory with the authority's key can issue certificates", keyErr)
	case certErr != nil || keyErr != nil:
		return nil, fmt.Errorf("certs: %w", cmp.Or(certErr, keyErr))
	}
	all, err := parseCertificates(certFile, cert)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		pair, failed := keyPair(certFile, keyFile, pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: c.Raw}), key)
		if err = failed; err == nil && (a.cert == nil || c.NotAfter.After(a.cert.NotAfter)) {
			a.cert, a.key = c, pair.PrivateKey
		}
	}
	if a.cert == nil {
		return nil, err
	}
	return a, nil
}

// Created reports whether OpenAuthority created the authority.
func (a *Authority) Created() bool { return a.created }

// Until returns the time at which the authority expires, and with it every certificate that it has issued.
func (a *Authority) Until() time.Time { return a.cert.NotAfter }

func (a *Authority) create(valid time.Duration) (err error) {
	if err = os.MkdirAll(a.dir, 0o700); err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	a.key, a.created = key, true
	t, err := template("paxbench authority", valid)
	if err != nil {
		return err
	}
	t.Subject.CommonName += fmt.Sprintf(" %08x", t.SerialNumber.Uint64()>>32) // give each authority a distinct name
	t.IsCA, t.KeyUsage, t.BasicConstraintsValid = true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign, true
	der, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	if err != nil {
		return err
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	return a.write("ca", der, key)
}

// Issue creates a certificate for the identity who, and writes it and its key to NAME.crt and NAME.key in the
// authority's directory. It replaces existing files. The certificate expires after the duration valid or together with
// the authority, whichever is earlier. Issue fails if an existing authority has expired.
func (a *Authority) Issue(name string, who Identity, valid time.Duration) error {
	return a.IssueForHosts(name, who, valid, nil)
}

// IssueForHosts is like Issue, but also lists host names and IP addresses in the certificate. Nodes and their clients
// ignore them, but HTTPS clients require them.
func (a *Authority) IssueForHosts(name string, who Identity, valid time.Duration, hosts []string) error {
	if !a.created && time.Now().After(a.Until()) {
		return fmt.Errorf("certs: the authority in %s expired at %s: create a new one in an empty directory",
			filepath.Join(a.dir, "ca.crt"), a.Until().Format(time.RFC3339))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t, err := template(name, valid)
	if err != nil {
		return err
	}
	if t.NotAfter.After(a.Until()) {
		t.NotAfter = a.Until()
	}
	t.URIs = who.urisAt(a.host())
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature,
		[]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	der, err := x509.CreateCertificate(rand.Reader, t, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return err
	}
	return a.write(name, der, key)
}

// host returns the host name to put into the URIs of the certificates that a issues. It is empty unless the authority
// has name constraints, which require a host.
func (a *Authority) host() string {
	if !slices.ContainsFunc(a.cert.Extensions, func(e pkix.Extension) bool { return e.Id.String() == oidNameConstraints }) {
		return ""
	}
	host := slices.Concat(a.cert.PermittedURIDomains, a.cert.PermittedDNSDomains, []string{".invalid"})[0]
	if strings.HasPrefix(host, ".") { // only subdomains are permitted
		return scheme + host
	}
	return host
}

const oidNameConstraints = "2.5.29.30"

func template(name string, valid time.Duration) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	now := time.Now()
	// Backdate the certificate by an hour, because other machines' clocks may be behind.
	return &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour),
		NotAfter: now.Add(valid)}, err
}

func (a *Authority) write(name string, cert []byte, key *ecdsa.PrivateKey) error {
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := replace(filepath.Join(a.dir, name+".key"), "PRIVATE KEY", secret, 0o600); err != nil {
		return err
	}
	return replace(filepath.Join(a.dir, name+".crt"), pemCertificate, cert, 0o644)
}

// replace writes a PEM file atomically, because a node may be reading it.
func replace(name, kind string, data []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*")
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	defer os.Remove(f.Name()) // does nothing after a successful rename
	err = errors.Join(f.Chmod(mode), pem.Encode(f, &pem.Block{Type: kind, Bytes: data}), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return fmt.Errorf("certs: %s: %w", name, err)
	}
	return nil
}
