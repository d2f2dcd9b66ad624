package operate

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/paxbench/paxbench/wire"
)

// This file diagnoses problems with a node's listen address. Without --listen, a node listens on its own address from
// --peers. On the node's own machine, that host name may resolve differently than on other machines, or not at all.

// wildcardListenFlag returns the --listen flag that would make the node listen on all interfaces.
func (c *serveConfig) wildcardListenFlag() string {
	_, port, _ := net.SplitHostPort(c.listen)
	return "--listen 0.0.0.0:" + port
}

// warnOfLoopback warns that other machines cannot reach the node if its host name resolved to a loopback address, as it
// does with Debian's default /etc/hosts. There is no warning if the cluster has several nodes that all use the same
// host, because they then share a machine.
func (c *serveConfig) warnOfLoopback(at net.Addr, logger *slog.Logger) {
	own := hostOf(c.peers[wire.NodeID(c.node)])
	tcp, ok := at.(*net.TCPAddr)
	if !ok || !tcp.IP.IsLoopback() || !c.listenByPeers || isLoopback(own) {
		return
	}
	elsewhere := len(c.peers) == 1
	for _, addr := range c.peers {
		host := hostOf(addr)
		elsewhere = elsewhere || host != own && !isLoopback(host)
	}
	if elsewhere {
		logger.Warn(fmt.Sprintf("other machines cannot reach this node: %q resolves to %v here; start it with %s, or "+
			"correct /etc/hosts", own, tcp.IP, c.wildcardListenFlag()),
			"node", c.node, "addr", at.String())
	}
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// isLoopback reports whether host is a loopback address or a localhost name, without resolving it.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// explainListen returns advice if err means that the listen address does not belong to this machine. For any other
// error it returns "".
func (c *serveConfig) explainListen(err error) string {
	var name *net.DNSError
	what := ""
	switch {
	case errors.As(err, &name):
		what = fmt.Sprintf("%q does not resolve on this machine, or not yet", name.Name)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		what = fmt.Sprintf("no interface of this machine has the address of %s", c.listen)
	default:
		return ""
	}
	if !c.listenByPeers {
		return what + ": correct --listen"
	}
	return fmt.Sprintf("%s: set the listen address separately from --peers: %s", what, c.wildcardListenFlag())
}
