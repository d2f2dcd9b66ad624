package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/internal/render"
)

// authorityNoticeMax limits how far in advance the status command warns that a certificate authority will expire.
const authorityNoticeMax = 60 * 24 * time.Hour

// RolloverSteps refers to the procedure for replacing a certificate authority.
const RolloverSteps = `"Replace the authority" in docs/operate/security.md`

// certificateFindings returns the problems of a reachable member's certificate.
func (s *Status) certificateFindings(m *Member) (all []Finding) {
	add := func(bad bool, do, what string, args ...any) {
		if bad {
			what = render.WithoutPackages(fmt.Sprintf(what, args...))
			all = append(all, Finding{m.Node, fmt.Sprintf("node %d %s", m.Node, what), do})
		}
	}
	const renew = "replace the files that its --tls names; it needs no restart"
	st, now := m.Status, time.Now().Unix()
	lifetime := st.CertificateUntil - st.CertificateFrom
	add(st.CertificateUntil != 0 && st.CertificateUntil-now < lifetime/10, renew,
		"has a certificate that expires on %s", CertificateDate(time.Unix(st.CertificateUntil, 0)))
	c := st.Certificate
	if c == nil {
		return all
	}
	add(c.Problem != "", renew, "has a certificate that new connections reject: %s", c.Problem)
	add(c.Refused != "", "correct the files that its --tls names. Until then, do not restart it: it would not start",
		"refuses its renewed certificate and keeps the previous one: %s", c.Refused)
	notice := min(max(lifetime, c.AuthorityUntil-c.AuthorityFrom)/10, int64(authorityNoticeMax/time.Second))
	add(c.AuthorityUntil != 0 && c.AuthorityUntil-now < notice, "follow "+RolloverSteps+"; it needs no restart",
		"has a certificate whose authority expires on %s", CertificateDate(time.Unix(c.AuthorityUntil, 0)))
	distrust := s.distrusting(c.Chain)
	add(len(distrust) > 0, "add that authority to their ca.crt, as in "+RolloverSteps,
		"has a certificate from an authority that is not trusted by %s", strings.Join(distrust, ", "))
	return all
}

// distrusting returns the names of the nodes that would reject the given certificate chain, because they trust none of
// its certificates. It omits nodes that have not reported what they trust.
func (s *Status) distrusting(chain []string) (nodes []string) {
	for _, m := range s.all() {
		if !m.Answers || m.Status.Certificate == nil || len(chain) == 0 {
			continue
		}
		trusts := m.Status.Certificate.Trusts
		if len(trusts) > 0 && !slices.ContainsFunc(chain, func(c string) bool { return slices.Contains(trusts, c) }) {
			nodes = append(nodes, fmt.Sprintf("node %d", m.Node))
		}
	}
	return nodes
}

// CertificateDate formats the time at which a certificate expires.
func CertificateDate(t time.Time) string { return t.UTC().Format("2006-01-02 at 15:04 UTC") }
