package certs

import (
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
	"os"
	"path/filepath"
	"time"
)

// Authority is a minimal certificate authority for tests and small clusters. Protect its key file, because that key can
// issue a certificate for any node or client.
type Authority struct {
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// OpenAuthority loads the authority from ca.crt and ca.key in dir. If ca.crt does not exist, it creates a new authority
// that expires after the duration valid.
func OpenAuthority(dir string, valid time.Duration) (*Authority, error) {
	a := &Authority{dir: dir}
	cert, err := readPEM(filepath.Join(dir, "ca.crt"))
	if errors.Is(err, fs.ErrNotExist) {
		return a, a.create(valid)
	}
	if err != nil {
		return nil, err
	}
	key, err := readPEM(filepath.Join(dir, "ca.key"))
	if err != nil {
		return nil, err
	}
	if a.cert, err = x509.ParseCertificate(cert); err != nil {
		return nil, fmt.Errorf("certs: %s: %w", filepath.Join(dir, "ca.crt"), err)
	}
	k, err := x509.ParsePKCS8PrivateKey(key)
	if err == nil {
		var ok bool
		if a.key, ok = k.(*ecdsa.PrivateKey); !ok {
			err = fmt.Errorf("a key of type %T", k)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("certs: %s: %w", filepath.Join(dir, "ca.key"), err)
	}
	return a, nil
}

func (a *Authority) create(valid time.Duration) (err error) {
	if err = os.MkdirAll(a.dir, 0o700); err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	if a.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return err
	}
	t, err := template("paxbench authority", valid)
	if err != nil {
		return err
	}
	t.Subject.CommonName += fmt.Sprintf(" %08x", t.SerialNumber.Uint64()>>32) // give each authority a distinct name
	t.IsCA, t.KeyUsage, t.BasicConstraintsValid = true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign, true
	der, err := x509.CreateCertificate(rand.Reader, t, t, &a.key.PublicKey, a.key)
	if err != nil {
		return err
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	return a.write("ca", der, a.key)
}

// Issue creates a certificate for the identity who, and writes it and its key to NAME.crt and NAME.key in the
// authority's directory. It replaces existing files.
func (a *Authority) Issue(name string, who Identity, valid time.Duration) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	t, err := template(name, valid)
	if err != nil {
		return err
	}
	t.URIs = who.URIs()
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature,
		[]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	der, err := x509.CreateCertificate(rand.Reader, t, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return err
	}
	return a.write(name, der, key)
}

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
	return replace(filepath.Join(a.dir, name+".crt"), "CERTIFICATE", cert, 0o644)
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

func readPEM(name string) ([]byte, error) {
	text, err := readFile(name)
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	b, _ := pem.Decode(text)
	if b == nil {
		return nil, fmt.Errorf("certs: %s is not a PEM file", name)
	}
	return b.Bytes, nil
}
