package admin

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// ParsePeers parses a list of the form 1=host:port,2=host:port.
func ParsePeers(text string) (map[wire.NodeID]string, error) {
	peers := map[wire.NodeID]string{}
	for part := range strings.SplitSeq(text, ",") {
		id, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok {
			return nil, fmt.Errorf("%q: no '='; the form is 1=host:port,2=host:port", part)
		}
		n, err := strconv.ParseUint(id, 10, 32)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("%q: node ids are whole numbers from 1", part)
		}
		if err := CheckAddr(addr); err != nil {
			return nil, fmt.Errorf("%q: %v", part, err)
		}
		if strings.HasSuffix(addr, ":0") {
			return nil, fmt.Errorf("%q: the port must be a number other than 0, because the other nodes connect to it", part)
		}
		if _, twice := peers[wire.NodeID(n)]; twice {
			return nil, fmt.Errorf("%q: node %d is named twice", part, n)
		}
		peers[wire.NodeID(n)] = addr
	}
	return peers, nil
}

// AddDomain completes the host names in peers that consist of one label and the first label of domain: with the domain
// db.prod.svc, a.db becomes a.db.prod.svc. It leaves all other names alone, because they may be complete already.
func AddDomain(peers map[wire.NodeID]string, domain string) error {
	if domain != "" && !domainName.MatchString(domain) {
		return fmt.Errorf("%q is not a domain of two or more labels, such as paxbench.default.svc", domain)
	}
	first, _, _ := strings.Cut(domain, ".")
	for id, addr := range peers {
		host, port, _ := net.SplitHostPort(addr)
		if name, rest, _ := strings.Cut(host, "."); domain != "" && strings.EqualFold(rest, first) {
			peers[id] = net.JoinHostPort(name+"."+domain, port)
		}
	}
	return nil
}

var domainName = regexp.MustCompile(`^\w[\w-]{0,62}(\.\w[\w-]{0,62})+\.?$`)

// CheckAddr returns an error unless text is host:port with a numeric port. It does not resolve the host.
func CheckAddr(text string) error {
	_, port, err := net.SplitHostPort(text)
	if err != nil {
		return fmt.Errorf("bad address %q; the form is host:port", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("bad address %q: the port must be a number up to 65535", text)
	}
	return nil
}

// FormatPeers formats peers in the syntax that ParsePeers accepts, ordered by node ID.
func FormatPeers(peers map[wire.NodeID]string) string {
	peer := func(id wire.NodeID) string { return fmt.Sprintf("%d=%s", id, peers[id]) }
	return units.List(slices.Sorted(maps.Keys(peers)), ",", peer)
}
