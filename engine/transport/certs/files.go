package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Files are where a node or client has its certificate, its key and the authority's certificate, in PEM.
type Files struct{ Cert, Key, Authority string }

// Beside returns the files that belong to a prefix: PREFIX.crt, PREFIX.key, and ca.crt in the same directory.
func Beside(prefix string) Files {
	return Files{prefix + ".crt", prefix + ".key", filepath.Join(filepath.Dir(prefix), "ca.crt")}
}

// look is how often the files are looked at.
const look = time.Second

// Load reads the files. They are read again when they have changed, so that a certificate is renewed without a restart: write the key
// first, or replace both at once. Files that cannot be used leave the last good ones in use.
func (f Files) Load() (*tls.Config, error) {
	s := &source{files: f}
	s.stamp, s.looked = s.stamps(), time.Now() // before they are read: what changes meanwhile is read again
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
	stamp  [3]stamp // of the files that now was read from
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
	if time.Since(s.looked) < look {
		return s.now
	}
	s.looked = time.Now()
	if stamp := s.stamps(); stamp != s.stamp {
		if c, err := s.read(); err == nil { // else one of them is still to come
			s.now, s.stamp = c, stamp
		}
	}
	return s.now
}

func (s *source) read() (*tls.Config, error) {
	cert, err := tls.LoadX509KeyPair(s.files.Cert, s.files.Key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("certs: %w; 'paxbench cert' makes certificates", err)
	}
	if err != nil {
		return nil, fmt.Errorf("certs: %s: %w", s.files.Cert, err)
	}
	text, err := os.ReadFile(s.files.Authority)
	if err != nil {
		return nil, fmt.Errorf("certs: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("certs: %s has no certificate", s.files.Authority)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ClientCAs: pool}, nil
}

// Own is whom the first certificate of a configuration names. It is checked before a node or client starts with it.
func Own(c *tls.Config) (Identity, error) {
	leaf, err := first(c)
	if err != nil {
		return Identity{}, err
	}
	return IdentityOf(leaf)
}

// Current returns the certificate that a new connection would show. After a renewal that is the new one.
func Current(c *tls.Config) (*x509.Certificate, error) {
	c, _ = use(c, true)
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
