package ops

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"syscall"

	"github.com/paxbench/paxbench/internal/cli"
	"github.com/paxbench/paxbench/internal/machine"
	"github.com/paxbench/paxbench/internal/netutil"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/internal/ops/serve"
)

// This file diagnoses problems with a node's listen address. Without --listen, a node listens on its own address from
// --peers. On the node's own machine, that host name may resolve differently than on other machines, or not at all.

// wildcardListenFlag returns the --listen flag that would make the node listen on all interfaces.
func (c *serveConfig) wildcardListenFlag() string {
	_, port, _ := net.SplitHostPort(c.Listen)
	return "--listen 0.0.0.0:" + port
}

// warnOfLoopback warns that other machines cannot reach the node if its host name resolved to a loopback address, as it
// does with Debian's default /etc/hosts. There is no warning if the cluster has several nodes that all use the same
// host, because they then share a machine.
func (c *serveConfig) warnOfLoopback(at net.Addr, logger *slog.Logger) {
	own := hostOf(c.Peers[c.Node])
	tcp, ok := at.(*net.TCPAddr)
	if !ok || !tcp.IP.IsLoopback() || !c.listenByPeers || netutil.IsLoopback(c.Peers[c.Node]) {
		return
	}
	elsewhere := len(c.Peers) == 1
	for _, addr := range c.Peers {
		host := hostOf(addr)
		elsewhere = elsewhere || host != own && !netutil.IsLoopback(addr)
	}
	if elsewhere {
		logger.Warn(fmt.Sprintf("other machines cannot reach this node: %q resolves to %v here; start it with %s, or "+
			"correct /etc/hosts", own, tcp.IP, c.wildcardListenFlag()),
			"node", c.Node, "addr", at.String())
	}
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// checkHTTPExposure refuses an HTTP server that other machines could use without TLS. It runs before the node is opened,
// so that a refusal bootstraps nothing. --http is exempt: it changes nothing, and shows no key or value.
func (c *serveConfig) checkHTTPExposure() error {
	if c.Insecure {
		return nil
	}
	if c.TLS == "" {
		if err := checkLoopback(c.kvHTTP); err != nil {
			return cli.Usagef("--kv-http: %v: %s", err, exposureRemedy)
		}
	}
	if err := checkLoopback(c.pprof); err != nil {
		return cli.Usagef("--pprof never uses TLS: %v: use 127.0.0.1, or --insecure if you trust the whole network", err)
	}
	return nil
}

const exposureRemedy = "give --tls ('paxbench cert' creates the files), or --insecure if you trust the whole network"

// checkLoopback returns an error unless addr is empty or resolves to a loopback address.
func checkLoopback(addr string) error {
	if addr == "" {
		return nil
	}
	at, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return err
	}
	return netutil.CheckExposure(at)
}

// ownHosts returns the host names that the operator has given in the node's addresses.
func (c *serveConfig) ownHosts() []string {
	return []string{hostOf(c.kvHTTP), hostOf(c.Listen), hostOf(c.Peers[c.Node]), hostOf(c.PeerAddrs[c.Node])}
}

// explainOpen adds a remedy to an error from opening the node's listen address or data directory.
func (c *serveConfig) explainOpen(err error) error {
	var name *net.DNSError
	fix := ": correct --listen"
	if c.listenByPeers {
		fix = ": set the listen address separately from --peers: " + c.wildcardListenFlag()
	}
	if exposed, ok := errors.AsType[*netutil.ExposureError](err); ok {
		return cli.Usagef("listening on %s: %v: %s", c.Listen, exposed, exposureRemedy)
	}
	if volatile, ok := errors.AsType[*machine.NotDurableError](err); ok {
		return cli.Usagef("--data-dir %v: choose a directory on a disk, or --fsync never if the data may be lost", volatile)
	}
	switch {
	case errors.As(err, &name):
		return fmt.Errorf("%w\n  %q does not resolve on this machine, or not yet%s", err, name.Name, fix)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w\n  no interface of this machine has the address of %s%s", err, c.Listen, fix)
	case errors.Is(err, syscall.EADDRINUSE) && c.http == c.Listen:
		return fmt.Errorf("%w\n  --http uses the same address: give it another port", err)
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w\n  %s; or give this node another address in --peers on every node", err,
			serve.PortTaken(c.Listen))
	}
	return nodeconfig.Explain(err, c.NodeConfig)
}
