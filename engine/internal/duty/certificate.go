package duty

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/paxbench/paxbench/engine/internal/measure"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"go.uber.org/atomic"
)

// This file checks a node's own certificate: at the start, and then for renewals and expiry.

// CertWatch holds the result of the latest certificate check.
type CertWatch struct {
	n   *Node
	tls *tls.Config // nil without TLS

	mu   sync.Mutex // held during a check, so that changes are logged once and in order
	last atomic.Pointer[check]
}

// NewCertWatch returns the watch over the certificate in c, which may be nil. Call CheckFirst before the other methods.
func NewCertWatch(n *Node, c *tls.Config) *CertWatch { return &CertWatch{n: n, tls: c} }

// check is the result of one check of the node's certificate. It is never modified once published.
type check struct {
	certs.Report
	at time.Time
}

// A node checks its certificate once per checkInterval. A status request also triggers a check, unless the last
// one is more recent than checkFresh.
const (
	checkInterval = time.Second
	checkFresh    = 100 * time.Millisecond
)

// CheckFirst returns an error if no peer or client could connect to the node because of its certificate.
func (w *CertWatch) CheckFirst() error {
	if w.tls == nil {
		return nil
	}
	r := certs.Inspect(w.tls, w.n.ID)
	if r.Problem != nil {
		return fmt.Errorf("engine: node %d cannot use its certificate: %w", w.n.ID, r.Problem)
	}
	r.Refused = nil // clear it so that the next check sees a change and logs it
	w.last.Store(&check{r, time.Now()})
	return nil
}

// Run checks the certificate until the node stops, so that a bad renewal is logged even if no client connects.
func (w *CertWatch) Run() {
	for w.n.Sleep(checkInterval) {
		_ = w.Reload() // Reload logs its own error
	}
}

// Reload checks the certificate now. The error says why a renewal was refused, or why the one in use is invalid.
func (w *CertWatch) Reload() error {
	if w.tls == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := &check{certs.Inspect(w.tls, w.n.ID), time.Now()}
	was := w.last.Swap(now)
	if now.Refused != nil && errorText(now.Refused) != errorText(was.Refused) {
		w.n.Log.Warn("refused the renewed certificate, and kept the previous one: correct the files before the next restart",
			"err", now.Refused)
	}
	switch {
	case now.Problem != nil && (was.Problem == nil || !now.Certificate.Equal(was.Certificate)):
		w.n.Log.Error("the certificate in use is invalid, so connections fail: renew it", "err", now.Problem)
	case now.Problem != nil || now.Refused != nil:
	case was.Refused != nil || !now.Certificate.Equal(was.Certificate) ||
		!slices.EqualFunc(now.Trusted, was.Trusted, (*x509.Certificate).Equal):
		w.n.Log.Info("loaded the certificate", "until", now.Certificate.NotAfter, "authorities", len(now.Trusted))
	}
	return cmp.Or(now.Refused, now.Problem)
}

// Refresh checks the certificate, unless the last check is more recent than checkFresh. It blocks if
// the file system hangs.
func (w *CertWatch) Refresh() {
	if last := w.last.Load(); last != nil && time.Since(last.at) > checkFresh {
		_ = w.Reload() // the status reports the error
	}
}

// CertStatus is the result of a check. It converts to engine.CertificateStatus.
type CertStatus struct {
	Problem, Refused              string
	AuthorityFrom, AuthorityUntil int64
	Chain, Trusts                 []string
}

// Status returns the result of the latest check, which is nil without TLS, and the validity period in Unix seconds.
func (w *CertWatch) Status() (s *CertStatus, from, until int64) {
	last := w.last.Load()
	if last == nil {
		return nil, 0, 0
	}
	s = &CertStatus{Problem: errorText(last.Problem), Refused: errorText(last.Refused),
		Chain: fingerprints(slices.Concat(last.Chains...)), Trusts: fingerprints(last.Trusted)}
	if c := last.Certificate; c != nil {
		from = c.NotBefore.Unix()
		until = c.NotAfter.Unix()
	}
	if a := last.Authority(); a != nil {
		s.AuthorityFrom = a.NotBefore.Unix()
		s.AuthorityUntil = a.NotAfter.Unix()
	}
	return s, from, until
}

// fingerprints returns a hash of each certificate's subject and public key. Unlike a hash of the whole certificate, it
// stays the same when an authority is reissued with a later expiry date.
func fingerprints(all []*x509.Certificate) (prints []string) {
	for _, c := range all {
		sum := sha256.Sum256(slices.Concat(c.RawSubject, c.RawSubjectPublicKeyInfo))
		prints = append(prints, hex.EncodeToString(sum[:8]))
	}
	slices.Sort(prints)
	return slices.Compact(prints)
}

// Measure appends the metrics of CertStatus.
func (w *CertWatch) Measure(m *measure.List) {
	s, from, until := w.Status()
	s = cmp.Or(s, &CertStatus{})
	m.Gauge("certificate_from_seconds", float64(from),
		"Unix time at which the node's certificate became valid; 0 without TLS.")
	m.Gauge("certificate_until_seconds", float64(until),
		"Unix time at which the node's certificate expires; 0 without TLS.")
	m.Gauge("certificate_authority_until_seconds", float64(s.AuthorityUntil),
		"Unix time at which the authority of the node's certificate expires; 0 without TLS.")
	m.Gauge("certificate_problem", measure.OneIf(s.Problem != "" || s.Refused != ""),
		"1 if the node's certificate is invalid, or the node refuses its renewal.")
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
