package membership

import (
	"net"
	"net/netip"
	"strings"
)

// SameAddress reports whether a and b are different spellings of the same address. It does not resolve host names.
func SameAddress(a, b string) bool {
	return a != "" && canonicalAddr(a) == canonicalAddr(b)
}

func canonicalAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "localhost" {
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return net.JoinHostPort(host, strings.TrimLeft(port, "0"))
}
