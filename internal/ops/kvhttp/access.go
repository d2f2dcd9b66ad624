package kvhttp

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/netutil"
)

func forbidden(format string, args ...any) error {
	return refuse(http.StatusForbidden, "forbidden", fmt.Sprintf(format, args...))
}

// authorize checks the role in the client's certificate, if the connection uses TLS.
func (r *request) authorize(need certs.Role) error {
	if r.TLS == nil {
		return nil
	}
	var who certs.Identity
	if len(r.TLS.PeerCertificates) > 0 {
		who, _ = certs.IdentityOf(r.TLS.PeerCertificates[0]) // after an error, who has no role
	}
	r.holder = who.Node
	if who.Role < need {
		return forbidden("the certificate %v does not allow this: use one with the role %v", who, need)
	}
	return nil
}

// checkMember refuses a certificate that also names a node, unless that node belongs to the cluster. It must be called
// again before data is sent, because the node may have been removed meanwhile.
func (h *Handler) checkMember(r *request) error {
	if r.holder == 0 {
		return nil
	}
	configs := h.node.Group(1).Members()
	newest := configs[len(configs)-1]
	_, votes := newest.Members[r.holder]
	_, reads := newest.ReadReplicas[r.holder]
	if votes || reads {
		return nil
	}
	return forbidden("the certificate belongs to node %d, which was removed or has not joined: use a client's", r.holder)
}

// checkHost rejects a request without TLS for a name that the operator has not given. The owner of a web page can point
// the page's name at this node (DNS rebinding), and the browser then lets the page read the answers. The local address
// makes no difference: a container's port may be published on loopback, and a browser also reaches private networks.
func (h *Handler) checkHost(r *http.Request) error {
	host := (&url.URL{Host: r.Host}).Hostname()
	_, err := netip.ParseAddr(host)
	isName := host != "" && err != nil
	same := func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(host, "."))
	}
	if r.TLS != nil || !isName || netutil.IsLoopback(net.JoinHostPort(host, "0")) || slices.ContainsFunc(h.hosts, same) {
		return nil
	}
	return forbidden("the host name %.100q is refused, because it may belong to a web page: use an IP address or "+
		"localhost, or start the node with this name in --kv-http-hosts", host)
}

// refuseWebPages rejects a request that a browser sends for a foreign page. Browsers mark every write with the header
// Origin, and other clients and proxies don't add it. On a plain loopback connection, a Host that agrees with it proves
// nothing, because the page's owner can point the page's name at 127.0.0.1.
func refuseWebPages(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return nil
	}
	page, err := url.Parse(origin)
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	switch {
	case err != nil:
	case strings.EqualFold(page.Hostname(), "localhost") || net.ParseIP(page.Hostname()).IsLoopback():
		return nil
	case r.TLS == nil && local != nil && local.IP.IsLoopback():
	case r.Method != http.MethodPost || page.Host == r.Host: // before another method, the browser asks for permission
		return nil
	}
	return forbidden("requests from the web page %q are refused: if a proxy has authorized this one, let it remove "+
		"the header Origin", origin)
}
