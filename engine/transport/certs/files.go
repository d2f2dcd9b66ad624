package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/paxbench/paxbench/wire"
	"go.uber.org/atomic"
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
// certificate can be renewed without a restart. To renew, write the key first or replace both files at once.
//
// A renewed certificate must be currently valid, and signed by an authority in the authority file. A node's certificate
// must name the same node as before, and a client's must still be a client certificate. Otherwise the previous one
// stays in use, and Inspect says why. A readable authority file always takes effect.
func (f Files) Load() (*tls.Config, error) {
	text, err := f.read()
	if err != nil {
		return nil, err
	}
	first, err := f.parse(text)
	if err != nil {
		return nil, err
	}
	s := &source{files: f, looked: time.Now()}
	s.now.Store(first)
	// Ignore the error. The other side rejects a certificate without an identity, and says why.
	s.holder, _ = Own(first.config)
	_, err = verifyOwn(first.config)
	s.otherAuthority = errors.Is(err, ErrAuthority)
	config := first.config.Clone()
	config.GetConfigForClient = s.config
	return config, nil
}

// contents holds the text of the certificate, key and authority files.
type contents struct{ cert, key, authority string }

func (f Files) read() (contents, error) {
	var text [3]string
	for i, name := range [...]string{f.Cert, f.Key, f.Authority} {
		p, err := readFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			return contents{}, fmt.Errorf("certs: %w; 'paxbench cert' makes certificates", err)
		}
		if err != nil {
			return contents{}, fmt.Errorf("certs: %w", err)
		}
		text[i] = string(p)
	}
	return contents{text[0], text[1], text[2]}, nil
}

// loaded is one version of the files. It is immutable.
type loaded struct {
	text    contents
	config  *tls.Config
	trusted []*x509.Certificate
}

func (f Files) parse(text contents) (*loaded, error) {
	pair, err := keyPair(f.Cert, f.Key, []byte(text.cert), []byte(text.key))
	if err != nil {
		return nil, err
	}
	trusted, err := parseCertificates(f.Authority, []byte(text.authority))
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range trusted {
		pool.AddCert(c)
	}
	return &loaded{text, &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool}, trusted}, nil
}

// source keeps the last valid version of the files.
type source struct {
	files Files
	now   atomic.Pointer[loaded]

	mu     sync.Mutex // held while the files are read
	looked time.Time
	holder Identity // the identity that a renewed certificate must have
	// otherAuthority is set if the first certificate was not signed by any authority in the authority file. That is
	// fine for a client, which needs the file only to verify the nodes' certificates.
	otherAuthority bool
}

// config implements tls.Config.GetConfigForClient.
func (s *source) config(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if hello != nil {
		if in, ok := hello.Conn.(*inspection); ok {
			return s.inspect(in), nil
		}
	}
	if s.mu.TryLock() { // don't make every connection wait if the file system hangs
		if time.Since(s.looked) >= reloadInterval {
			_ = s.reload() // Inspect reports the error
		}
		s.mu.Unlock()
	}
	return s.now.Load().config, nil
}

// inspect reloads the files on behalf of Inspect. It stores any reload error and the trusted authorities in the
// inspection, and returns the current configuration.
func (s *source) inspect(in *inspection) *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.node != 0 && in.node == s.holder.Node {
		// The certificate belongs to a node. Forget any client role that it also has, so that a renewal need not have
		// one.
		s.holder = Identity{Node: in.node}
	}
	in.refused = s.reload()
	now := s.now.Load()
	in.trusted = now.trusted
	return now.config
}

// reload switches to the files on disk, or returns the reason why they are unusable. It detects a change by comparing
// contents, because a replaced file can have the same size and modification time. mu must be held.
func (s *source) reload() error {
	s.looked = time.Now()
	err := s.renew()
	if err != nil {
		s.reloadAuthority()
	}
	return err
}

// reloadAuthority switches to the authority file alone. A bad renewal must not keep a withdrawn authority trusted.
func (s *source) reloadAuthority() {
	text := s.now.Load().text
	authority, err := readFile(s.files.Authority)
	if err != nil || string(authority) == text.authority {
		return
	}
	text.authority = string(authority)
	if next, err := s.files.parse(text); err == nil {
		s.now.Store(next)
	}
}

// renew switches to all three files, or to none.
func (s *source) renew() error {
	text, err := s.files.read()
	if err != nil || text == s.now.Load().text {
		return err
	}
	next, err := s.files.parse(text)
	if err != nil {
		return err
	}
	if err := s.check(next.config); err != nil {
		return fmt.Errorf("%s: %w", s.files.Cert, err)
	}
	s.now.Store(next)
	return nil
}

// check returns an error if the renewed certificate in c is not a valid replacement for the one that was loaded first.
// mu must be held.
func (s *source) check(c *tls.Config) error {
	who, err := Own(c)
	switch {
	case err != nil:
		return err
	case s.holder.Role != None && who.Role == None:
		return fmt.Errorf("certs: a client cannot use a certificate %v", who)
	case s.holder.Role == None && s.holder.Node != 0 && who.Node != s.holder.Node:
		return wrongHolder(s.holder.Node, who)
	}
	if _, err := verifyOwn(c); err != nil && !(s.otherAuthority && errors.Is(err, ErrAuthority)) {
		return err
	}
	return nil
}

func wrongHolder(node wire.NodeID, who Identity) error {
	return fmt.Errorf("certs: node %d cannot use a certificate %v", node, who)
}
