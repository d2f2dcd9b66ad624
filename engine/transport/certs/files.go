package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Files holds the paths of the PEM files of a node or client: its certificate, its key and the authority's certificate.
type Files struct{ Cert, Key, Authority string }

// Beside returns the conventional paths for a prefix: PREFIX.crt, PREFIX.key, and ca.crt in the same directory.
func Beside(prefix string) Files {
	return Files{prefix + ".crt", prefix + ".key", filepath.Join(filepath.Dir(prefix), "ca.crt")}
}

// reloadInterval is the minimum time between two checks for changed files.
const reloadInterval = time.Second

// Load reads the files and returns a TLS configuration. The configuration reloads the files when they change, so a
// certificate can be renewed without a restart. To renew, write the key first or replace both files at once. While the
// files are invalid, the last valid ones stay in use.
func (f Files) Load() (*tls.Config, error) {
	s := &source{files: f}
	s.stamp, s.looked = s.stamps(), time.Now() // stat before reading, so that a concurrent change triggers a reload
	c, err := s.read()
	if err != nil {
		return nil, err
	}
	s.now = c
	front := c.Clone()
	front.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil }
	return front, nil
}

type source struct {
	files Files

	mu     sync.Mutex
	now    *tls.Config
	stamp  [3]stamp // sizes and modification times of the files as last loaded
	looked time.Time
}

type stamp struct {
	at   time.Time
	size int64
}

func (s *source) stamps() (all [3]stamp) {
	for i, name := range [...]string{s.files.Cert, s.files.Key, s.files.Authority} {
		if info, err := os.Stat(name); err == nil {
			all[i] = stamp{info.ModTime(), info.Size()}
		}
	}
	return all
}

func (s *source) current() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.looked) < reloadInterval {
		return s.now
	}
	s.looked = time.Now()
	if stamp := s.stamps(); stamp != s.stamp {
		if c, err := s.read(); err == nil { // on an error, a renewal may be half done, so try again later
			s.now, s.stamp = c, stamp
		}
	}
	return s.now
}

func (s *source) read() (*tls.Config, error) {
	cert, err := loadKeyPair(s.files.Cert, s.files.Key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("certs: %w; 'paxbench cert' makes certificates", err)
	}
	if err != nil {
		return nil, fmt.Errorf("certs: %s: %w", s.files.Cert, err)
	}
	text, err := readFile(s.files.Authority)
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("certs: %s has no certificate", s.files.Authority)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ClientCAs: pool}, nil
}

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

// loadKeyPair is like tls.LoadX509KeyPair, with the size limit of readFile.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// Own returns the identity in the first certificate of c. Nodes and clients use it to check their own certificate at
// startup.
func Own(c *tls.Config) (Identity, error) {
	leaf, err := first(c)
	if err != nil {
		return Identity{}, err
	}
	return IdentityOf(leaf)
}

// Current returns the certificate that a new connection would present, taking renewals into account.
func Current(c *tls.Config) (*x509.Certificate, error) {
	c, _ = connConfig(c, true)
	return first(c)
}

func first(c *tls.Config) (*x509.Certificate, error) {
	if len(c.Certificates) == 0 || len(c.Certificates[0].Certificate) == 0 {
		return nil, errors.New("certs: the configuration has no certificate")
	}
	leaf, err := x509.ParseCertificate(c.Certificates[0].Certificate[0])
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	return leaf, nil
}
