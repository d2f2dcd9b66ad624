package kvhttp

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/paxbench/paxbench/engine/paxos"
)

// One certificate may name both a node and a client's role. It must lose the role with the node's removal, also in a
// watch that has begun.
func TestRemovedNodesCertificate(t *testing.T) {
	withNodes(t, 3, func(t *testing.T, a *api) {
		get := func(path string) *httptest.ResponseRecorder {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{URIs: []*url.URL{
				{Scheme: "paxbench", Opaque: "node:2"}, {Scheme: "paxbench", Opaque: "client:read"},
			}}}}
			w := httptest.NewRecorder()
			a.ServeHTTP(w, r)
			return w
		}
		a.expect("PUT /v1/kv/k", "before", "200")
		if w := get("/v1/kv/k"); w.Code != http.StatusOK {
			t.Fatalf("a member gets %d %s", w.Code, w.Body)
		}
		watched := make(chan string)
		go func() { watched <- get("/v1/watch").Body.String() }()
		synctest.Wait()
		if _, err := a.node.Group(1).EnsureMembers(t.Context(), paxos.Change{Remove: 2}); err != nil {
			t.Fatal(err)
		}
		a.expect("PUT /v1/kv/k", "afterwards", "200")
		if lines := <-watched; strings.Contains(lines, "afterwards") || !strings.Contains(lines, "was removed") {
			t.Errorf("the watch has sent %s", lines)
		}
		if w := get("/v1/kv/k"); w.Code != http.StatusForbidden {
			t.Errorf("a removed node gets %d %s", w.Code, w.Body)
		}
	})
}
