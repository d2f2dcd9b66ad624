package main

import (
	"crypto/tls"
	"fmt"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/pflag"
)

// clusterFlags adds the flags that identify a running cluster.
func clusterFlags(fs *pflag.FlagSet, targets *[]string, id *uint64, tls *string) {
	fs.Var(&parsed[[]string]{kind: "addresses", value: targets, parse: parseTargets}, "targets", "nodes of the cluster, one that answers is enough: host:port,host:port,...")
	fs.Var(&parsed[uint64]{kind: "id", value: id, parse: parseClusterID}, "cluster-id", "the cluster's id")
	tlsFlag(fs, tls)
}

// tlsFlag adds the flag that names a client's certificate.
func tlsFlag(fs *pflag.FlagSet, prefix *string) {
	fs.StringVar(prefix, "tls", "", "the client's certificate, for a cluster with TLS: `PREFIX` stands for PREFIX.crt, PREFIX.key and ca.crt beside them")
}

// targetNodes validates the values of clusterFlags and returns the nodes that they identify.
func targetNodes(command string, targets []string, id uint64, tls string) (nodes cluster.Nodes, err error) {
	switch {
	case len(targets) == 0:
		return nodes, usagef("%s needs --targets: a node of the cluster, host:port", command)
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
