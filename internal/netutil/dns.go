package netutil

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/paxbench/paxbench/internal/await"
)

// This file resolves host:port addresses. One name may stand for all nodes of a cluster, and the first of its addresses
// that accepts a connection may belong to a node that hangs or is no member.

// Lookup returns the IP addresses of a host.
type Lookup func(ctx context.Context, host string) ([]netip.Addr, error)

// System is the Lookup of the operating system. Only tests replace it.
var System Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// lookupMax is the timeout for resolving a host name. It is long because the resolver waits 5 s by default for each
// unresponsive name server, and may try several search domains.
const lookupMax = 30 * time.Second

// Resolve returns the ip:port addresses for addr.
func Resolve(ctx context.Context, lookup Lookup, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return []string{addr}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupMax)
	defer cancel()
	ips, err := lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(ips) == 0 {
		return nil, fmt.Errorf("the name %q has no address", host)
	}
	turn, _ := ctx.Value(turnKey{}).(uint)
	ends := make([]string, len(ips))
	for i := range ends {
		ip := ips[(turn+uint(i))%uint(len(ips))]
		ends[i] = net.JoinHostPort(ip.Unmap().String(), port)
	}
	return ends, nil
}

type turnKey struct{}

// WithTurn makes Resolve rotate its result by turn places. A caller that counts its connections to a name thus reaches
// each address in turn.
func WithTurn(ctx context.Context, turn uint) context.Context {
	return context.WithValue(ctx, turnKey{}, turn)
}

// expandMax is how long one name may delay the use of other addresses.
const expandMax = time.Second

// Expand replaces each name that stands for several hosts with their addresses. It keeps a name that does not resolve, so
// that dialing it reports the error.
func Expand(ctx context.Context, addrs []string) []string {
	if len(addrs) > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, expandMax)
		defer cancel()
	}
	each := make([][]string, len(addrs))
	await.Each(addrs, func(i int, addr string) error {
		each[i], _ = Resolve(ctx, System, addr)
		if !severalHosts(each[i]) {
			each[i] = []string{addr}
		}
		return nil
	})
	return slices.Concat(each...)
}

// severalHosts reports whether two addresses have the same IP version. One host often has an address of each.
func severalHosts(ends []string) bool {
	v6 := 0
	for _, end := range ends {
		if end[0] == '[' {
			v6++
		}
	}
	return v6 > 1 || len(ends)-v6 > 1
}

// IsLoopback reports whether the host of addr is a loopback address or a localhost name, without resolving it.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return net.ParseIP(host).IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}
