package main

import (
	"crypto/tls"
	"fmt"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/admin"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/pflag"
)

// clusterFlags adds the flags that identify a running cluster.
func clusterFlags(fs *pflag.FlagSet, targets *[]string, id *uint64, tls *string) {
	fs.Var(&parsed[[]string]{kind: "addresses", value: targets, parse: parseTargets}, "targets",
		"nodes to contact: host:port,host:port,...; one reachable node is enough")
	fs.Var(&parsed[uint64]{kind: "id", value: id, parse: parseClusterID}, "cluster-id", "ID of the cluster")
	tlsFlag(fs, tls)
}

// tlsFlag adds the flag that names a client's certificate.
func tlsFlag(fs *pflag.FlagSet, prefix *string) {
	fs.StringVar(prefix, "tls", "",
		"client certificate for a cluster with TLS; reads `PREFIX`.crt, PREFIX.key, and ca.crt from the same "+
			"directory")
}

// targetNodes validates the values of clusterFlags and returns the nodes that they identify.
func targetNodes(command string, targets []string, id uint64, tls string) (nodes admin.Nodes, err error) {
	switch {
	case len(targets) == 0:
		return nodes, usagef("%s needs --targets: the address of a node, as host:port", command)
	case id == 0:
		return nodes, usagef("%s needs --cluster-id: the number that all nodes of the cluster share", command)
	}
	nodes.Cluster, nodes.Addrs = wire.ClusterID(id), targets
	nodes.TLS, err = loadTLS(tls)
	return nodes, err
}

// loadTLS loads the certificate files with the given prefix. It returns nil if prefix is empty.
func loadTLS(prefix string) (*tls.Config, error) {
	if prefix == "" {
		return nil, nil
	}
	c, err := certs.Beside(prefix).Load()
	if err != nil {
		return nil, fmt.Errorf("--tls %s: %w", prefix, err)
	}
	return c, nil
}
