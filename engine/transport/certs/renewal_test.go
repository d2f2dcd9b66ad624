package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newAuthority(t *testing.T) *Authority { return must(OpenAuthority(t.TempDir(), time.Hour)) }

// issue issues a certificate and returns the paths of its files.
func issue(t *testing.T, a *Authority, name string, who Identity, valid time.Duration) Files {
	t.Helper()
	if err := a.Issue(name, who, valid); err != nil {
		t.Fatal(err)
	}
	return Beside(filepath.Join(a.dir, name))
}

// install concatenates the files named in from, and writes the result to the file named to.
func install(t *testing.T, to string, from ...string) {
	t.Helper()
	var text []byte
	for _, name := range from {
		text = append(text, must(os.ReadFile(name))...)
	}
	if err := os.WriteFile(to, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// reissue applies change to the authority's own certificate, signs and saves it, and returns the reopened authority.
func reissue(t *testing.T, a *Authority, change func(*x509.Certificate)) *Authority {
	t.Helper()
	c, key := *a.cert, a.key.(*ecdsa.PrivateKey)
	change(&c)
	if err := a.write("ca", must(x509.CreateCertificate(rand.Reader, &c, &c, &key.PublicKey, key)), key); err != nil {
		t.Fatal(err)
	}
	return must(OpenAuthority(a.dir, 0))
}

// connect runs a TLS handshake and returns the error that each side got.
func connect(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer far.Close()
		_, _, serverErr = Server(t.Context(), far, server)
	}()
	_, _, clientErr = Client(t.Context(), near, client)
	near.Close()
	<-done
	return serverErr, clientErr
}

// TestBadRenewalIsRefused replaces a node's certificate with various unusable ones. The node must keep its previous
// certificate, and Inspect must name the cause. A valid certificate must still be accepted afterwards.
func TestBadRenewalIsRefused(t *testing.T) {
	a := newAuthority(t)
	files, good := issue(t, a, "own", Identity{Node: 3, Role: Read}, time.Hour), issue(t, a, "good", Identity{Node: 3}, time.Hour)
	c := must(files.Load())
	first := Inspect(c, 3).Certificate
	for cause, bad := range map[string]Files{
		"node 3 cannot use a certificate of node 1":   issue(t, a, "node", Identity{Node: 1}, time.Hour),
		"node 3 cannot use a certificate of a client": issue(t, a, "client", Identity{Role: Admin}, time.Hour),
		"has no URI":                    issue(t, a, "nobody", Identity{}, time.Hour),
		"not valid at this time":        issue(t, a, "expired", Identity{Node: 3}, -time.Minute),
		"another authority":             issue(t, newAuthority(t), "other", Identity{Node: 3}, time.Hour),
		"own.key does not hold the key": {Cert: good.Cert, Key: filepath.Join(a.dir, "ca.key")},
		"own.crt has no certificate":    {Cert: good.Key, Key: good.Key},
	} {
		install(t, files.Cert, bad.Cert)
		install(t, files.Key, bad.Key)
		if r := Inspect(c.Clone(), 3); r.Refused == nil || !strings.Contains(r.Refused.Error(), cause) ||
			r.Problem != nil || !r.Certificate.Equal(first) {
			t.Errorf("%s: refused: %v, problem: %v", cause, r.Refused, r.Problem)
		}
	}
	install(t, files.Cert, good.Cert)
	install(t, files.Key, good.Key)
	if r := Inspect(c, 3); r.Refused != nil || r.Problem != nil || r.Certificate.Equal(first) {
		t.Errorf("a good renewal: refused: %v, problem: %v", r.Refused, r.Problem)
	}
}

// An authority that was withdrawn must not stay trusted because the node's own new files are unusable.
func TestAuthorityIsWithdrawnDespiteBadRenewal(t *testing.T) {
	a, withdrawn := newAuthority(t), newAuthority(t)
	files := issue(t, a, "own", Identity{Node: 1}, time.Hour)
	client := must(issue(t, withdrawn, "client", Identity{Role: Read}, time.Hour).Load())
	files.Authority += ".own"
	install(t, files.Authority, filepath.Join(a.dir, "ca.crt"), filepath.Join(withdrawn.dir, "ca.crt"))
	c := must(files.Load())
	install(t, files.Authority, filepath.Join(a.dir, "ca.crt"))
	install(t, files.Key)
	if r := Inspect(c, 1); r.Refused == nil || r.Problem != nil {
		t.Errorf("refused: %v, problem: %v", r.Refused, r.Problem)
	}
	if err, _ := connect(t, c, client); !errors.Is(err, ErrAuthority) {
		t.Errorf("a client of the withdrawn authority: %v", err)
	}
}

// TestRollover follows "Replace the authority" in docs/operate/security.md. Two nodes must accept each other after
// every change to either node's files.
func TestRollover(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	var files, renewed [2]Files
	var nodes [2]*tls.Config
	for i, who := range []Identity{{Node: 1}, {Node: 2}} {
		files[i], renewed[i] = issue(t, old, who.String(), who, time.Hour), issue(t, next, who.String(), who, time.Hour)
		files[i].Authority += who.String()
		install(t, files[i].Authority, filepath.Join(old.dir, "ca.crt"))
		nodes[i] = must(files[i].Load())
	}
	for n, step := range []func(i int){
		func(i int) { install(t, files[i].Authority, files[i].Authority, renewed[i].Authority) },
		func(i int) { install(t, files[i].Key, renewed[i].Key); install(t, files[i].Cert, renewed[i].Cert) },
		func(i int) { install(t, files[i].Authority, renewed[i].Authority) },
	} {
		for i := range nodes {
			step(i)
			r := Inspect(nodes[i], 0)
			if err := errors.Join(r.Refused, r.Problem, errors.Join(connect(t, nodes[0], nodes[1]))); err != nil {
				t.Fatalf("step %d on node %d: %v", n+1, i+1, err)
			}
		}
	}
}

// TestCallbacksGetVerifiedChains checks that each way of revoking a certificate works on either side of a connection.
func TestCallbacksGetVerifiedChains(t *testing.T) {
	a, errRevoked := newAuthority(t), errors.New("revoked")
	own, good := issue(t, a, "own", Identity{Node: 1}, time.Hour), issue(t, a, "good", Identity{Node: 2}, time.Hour)
	bad := issue(t, a, "bad", Identity{Node: 3}, time.Hour)
	check := func(chains [][]*x509.Certificate) error {
		if len(chains) == 1 && chains[0][1].Equal(a.cert) && chains[0][0].Subject.CommonName == "bad" {
			return errRevoked
		}
		return nil
	}
	connection := func(s tls.ConnectionState) error { return check(s.VerifiedChains) }
	for name, set := range map[string]func(*tls.Config){
		"VerifyPeerCertificate": func(c *tls.Config) {
			c.VerifyPeerCertificate = func(_ [][]byte, chains [][]*x509.Certificate) error { return check(chains) }
		},
		"VerifyConnection":  func(c *tls.Config) { c.VerifyConnection = connection },
		"without reloading": func(c *tls.Config) { c.VerifyConnection, c.GetConfigForClient = connection, nil },
		"from GetConfigForClient": func(c *tls.Config) {
			inner := c.Clone()
			inner.VerifyConnection = connection
			c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return inner, nil }
		},
	} {
		c := must(own.Load())
		set(c)
		for other, want := range map[Files]error{good: nil, bad: errRevoked} {
			accepting, _ := connect(t, c, must(other.Load()))
			_, dialing := connect(t, must(other.Load()), c)
			if !errors.Is(accepting, want) || !errors.Is(dialing, want) {
				t.Errorf("%s: accepting: %v, dialing: %v, want %v", name, accepting, dialing, want)
			}
		}
	}
	c := must(own.Load())
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, errRevoked }
	accepting, _ := connect(t, c, must(good.Load()))
	if _, dialing := connect(t, must(good.Load()), c); !errors.Is(accepting, errRevoked) || !errors.Is(dialing, errRevoked) {
		t.Errorf("an error of GetConfigForClient: accepting: %v, dialing: %v", accepting, dialing)
	}
}

// TestNameConstraints checks that an authority with name constraints works with URIs that have a host, and that the
// error for a URI without one says what to use instead.
func TestNameConstraints(t *testing.T) {
	for name, constrain := range map[string]func(*x509.Certificate){
		"DNS":        func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"corp.example"} },
		"URI":        func(c *x509.Certificate) { c.PermittedURIDomains = []string{"corp.example"} },
		"subdomains": func(c *x509.Certificate) { c.PermittedURIDomains = []string{".corp.example"} },
		"exclusion":  func(c *x509.Certificate) { c.ExcludedDNSDomains = []string{"corp.example"} },
	} {
		a := newAuthority(t)
		hostless := issue(t, a, "hostless", Identity{Node: 1}, time.Hour)
		a = reissue(t, a, constrain)
		node, client := issue(t, a, "node", Identity{Node: 1}, time.Hour), issue(t, a, "client", Identity{Role: Read}, time.Hour)
		if err := errors.Join(connect(t, must(node.Load()), must(client.Load()))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := Inspect(must(hostless.Load()), 1).Problem; !errors.Is(err, ErrAuthority) ||
			!strings.Contains(err.Error(), "paxbench://HOST/node/N") {
			t.Errorf("%s: a URI without a host: %v", name, err)
		}
	}
}

// TestEncryptedKeyIsNamed checks that the error for a key with a passphrase names the file and the cause.
func TestEncryptedKeyIsNamed(t *testing.T) {
	for _, b := range []pem.Block{
		{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("secret")},
		{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("secret")},
	} {
		a := newAuthority(t)
		files := issue(t, a, "node", Identity{Node: 1}, time.Hour)
		for _, name := range []string{files.Key, filepath.Join(a.dir, "ca.key")} {
			if err := os.WriteFile(name, pem.EncodeToMemory(&b), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		_, nodeErr := files.Load()
		_, authorityErr := OpenAuthority(a.dir, time.Hour)
		for name, err := range map[string]error{"node.key": nodeErr, "ca.key": authorityErr} {
			if err == nil || !strings.Contains(err.Error(), name+" is encrypted") {
				t.Errorf("%s in %s: %v", b.Type, name, err)
			}
		}
	}
}

// TestAuthorityEnds checks that a certificate never expires later than its authority, and that an expired authority
// refuses to issue certificates. The error for one of its certificates must name the expired authority as the cause.
func TestAuthorityEnds(t *testing.T) {
	a := newAuthority(t)
	files := issue(t, a, "node", Identity{Node: 1}, 24*time.Hour)
	if r := Inspect(must(files.Load()), 1); !r.Certificate.NotAfter.Equal(a.Until()) || !r.Authority().Equal(a.cert) {
		t.Errorf("the certificate expires at %v, the authority at %v", r.Certificate.NotAfter, a.Until())
	}
	a = reissue(t, a, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	if err := a.Issue("late", Identity{Node: 2}, time.Hour); err == nil {
		t.Error("an expired authority issued a certificate")
	}
	if err := Inspect(must(files.Load()), 1).Problem; !errors.Is(err, ErrExpired) ||
		!strings.Contains(err.Error(), "its authority") {
		t.Errorf("a certificate of an expired authority: %v", err)
	}
}

// TestAuthorityKeyIsKept checks how OpenAuthority treats ca.key. It must not overwrite the key if ca.crt is missing. If
// ca.crt holds several certificates, it must pick the one that matches the key. It must reject a key that matches none.
func TestAuthorityKeyIsKept(t *testing.T) {
	a, other := newAuthority(t), newAuthority(t)
	cert, keyFile := filepath.Join(a.dir, "ca.crt"), filepath.Join(a.dir, "ca.key")
	install(t, cert, filepath.Join(other.dir, "ca.crt"), cert)
	if again := must(OpenAuthority(a.dir, time.Hour)); !again.cert.Equal(a.cert) || again.Created() {
		t.Errorf("opened %v instead of %v", again.cert.Subject, a.cert.Subject)
	}
	if err := a.write("ca", a.cert.Raw, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenAuthority(a.dir, time.Hour); err == nil {
		t.Error("opened an authority with the wrong key")
	}
	key := must(os.ReadFile(keyFile))
	if err := os.Remove(cert); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenAuthority(a.dir, time.Hour); err == nil || !slices.Equal(key, must(os.ReadFile(keyFile))) {
		t.Errorf("without ca.crt: %v", err)
	}
}
