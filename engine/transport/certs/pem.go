package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
)

const pemCertificate = "CERTIFICATE"

// maxFileBytes limits the size of a PEM file, so that a wrong path cannot exhaust memory.
const maxFileBytes = 1 << 20

// readFile is like os.ReadFile, but fails if the file is larger than maxFileBytes.
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB for a PEM file; check that it is the right file",
			name, maxFileBytes>>20)
	}
	return text, nil
}

// parseCertificates returns the certificates in the text of the named PEM file. There must be at least one. Like
// x509.CertPool, it skips those that it cannot parse.
func parseCertificates(name string, text []byte) (all []*x509.Certificate, err error) {
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(b.Bytes); err == nil && b.Type == pemCertificate {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("certs: %s has no certificate in PEM format", name)
	}
	return all, nil
}

// keyPair is like tls.X509KeyPair, but its error names the file that is at fault.
func keyPair(certFile, keyFile string, cert, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err == nil {
		return pair, nil
	}
	if _, err := parseCertificates(certFile, cert); err != nil {
		return pair, err
	}
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("4,ENCRYPTED")) {
		return pair, fmt.Errorf("certs: the key in %s is encrypted with a passphrase, which is not supported: "+
			"decrypt it with 'openssl pkey -in %[1]s -out NEW.key'", keyFile)
	}
	return pair, fmt.Errorf("certs: %s does not hold the key of %s: %w", keyFile, certFile, err)
}
