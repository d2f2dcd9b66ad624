package cli

import (
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/bench/input"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/pflag"
)

// ClusterFlags adds the flags that identify a running cluster.
func ClusterFlags(fs *pflag.FlagSet, targets *[]string, id *uint64, tls *string) {
	fs.Var(&Parsed[[]string]{Kind: "addresses", Value: targets, Parse: parseTargets}, "targets",
		"nodes to contact: host:port,host:port,...; one reachable node is enough")
	fs.Var(&Parsed[uint64]{Kind: "id", Value: id, Parse: ParseClusterID}, "cluster-id", "ID of the cluster")
	TLSFlag(fs, tls)
}

// TLSFlag adds the flag that names a client's certificate.
func TLSFlag(fs *pflag.FlagSet, prefix *string) {
	fs.StringVar(prefix, "tls", "",
		"client certificate for a cluster with TLS; reads `PREFIX`.crt, PREFIX.key, and ca.crt from the same "+
			"directory")
}

// TargetNodes validates the values of ClusterFlags and returns the nodes that they identify.
func TargetNodes(command string, targets []string, id uint64, tls string) (nodes admin.Nodes, err error) {
	switch {
	case len(targets) == 0:
		return nodes, Usagef("%s needs --targets: the address of a node, as host:port", command)
	case id == 0:
		return nodes, Usagef("%s needs --cluster-id: the number that all nodes of the cluster share", command)
	}
	nodes.Cluster, nodes.Addrs = wire.ClusterID(id), targets
	nodes.TLS, err = LoadTLS(tls)
	return nodes, err
}

// LoadTLS loads the certificate files with the given prefix. It returns nil if prefix is empty.
func LoadTLS(prefix string) (*tls.Config, error) {
	if prefix == "" {
		return nil, nil
	}
	c, err := certs.Beside(prefix).Load()
	if err != nil {
		return nil, fmt.Errorf("--tls %s: %w", prefix, err)
	}
	return c, nil
}

// ParseClusterID parses a cluster ID, which is a positive integer. It rejects leading zeros, because an earlier release
// read them as octal.
func ParseClusterID(text string) (uint64, error) {
	if input.Decimal(text) != text {
		return 0, fmt.Errorf("write it without the zeros in front; commit 994317a read such an ID as octal, so a " +
			"cluster that it started with 010 has ID 8")
	}
	id, err := strconv.ParseUint(text, 0, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("a cluster ID is a whole number other than 0, as in 7 or 0x1f")
	}
	return id, nil
}

func parseTargets(text string) ([]string, error) {
	targets := strings.Split(text, ",")
	seen := map[string]bool{}
	for i, addr := range targets {
		targets[i] = strings.TrimSpace(addr)
		if _, place, named := strings.Cut(addr, "="); named {
			return nil, fmt.Errorf("leave out the node's ID, as in %s", place)
		}
		if err := admin.CheckAddr(targets[i]); err != nil {
			return nil, err
		}
		if seen[targets[i]] {
			return nil, fmt.Errorf("%s is listed twice", targets[i])
		}
		seen[targets[i]] = true
	}
	return targets, nil
}
