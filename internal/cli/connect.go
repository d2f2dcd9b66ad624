package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/paxbench/paxbench/engine/transport/certs"
	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/setting"
	"github.com/paxbench/paxbench/internal/units"
	"github.com/paxbench/paxbench/wire"
)

// Connection is the section of the help for the settings that identify a running cluster.
const Connection = "Connection"

// ClusterSettings returns the settings that identify a running cluster.
func ClusterSettings(targets *[]string, id *uint64, tls *string) setting.Table {
	return setting.In(Connection, setting.Table{
		{Name: "targets", Value: setting.Parsed(targets, ParseTargets), Kind: "addresses",
			List:  true,
			Usage: "nodes to contact: host:port,host:port,...; one reachable node is enough"},
		{Name: "cluster-id", Value: setting.Parsed(id, ParseClusterID), Kind: "id", Usage: "ID of the cluster"},
		{Name: "tls", Value: tls, Kind: setting.File,
			Usage: "client certificate for a cluster with TLS; reads `PREFIX`.crt, PREFIX.key, and ca.crt from the " +
				"same directory"},
	})
}

// Target holds the values of ClusterSettings.
type Target struct {
	Addrs     []string
	ClusterID uint64
	TLS       string
}

// Settings returns the ClusterSettings that fill in t.
func (t *Target) Settings() setting.Table { return ClusterSettings(&t.Addrs, &t.ClusterID, &t.TLS) }

// Nodes validates t and returns the nodes that it identifies.
func (t *Target) Nodes(command string) (nodes admin.Nodes, err error) {
	switch {
	case len(t.Addrs) == 0:
		return nodes, Usagef("%s needs --targets: the address of a node, as host:port", command)
	case t.ClusterID == 0:
		return nodes, Usagef("%s needs --cluster-id: the number that all nodes of the cluster share", command)
	}
	nodes.Cluster, nodes.Addrs = wire.ClusterID(t.ClusterID), t.Addrs
	nodes.TLS, err = LoadTLS(t.TLS)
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
	if units.Decimal(text) != text {
		return 0, fmt.Errorf("write it without the zeros in front; release v0.1.0 read such an ID as octal, so a " +
			"cluster that it started with 010 has ID 8")
	}
	id, err := strconv.ParseUint(text, 0, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("a cluster ID is a whole number other than 0, as in 7 or 0x1f")
	}
	return id, nil
}

// errLoginInAddress must not be printed with the flag's value.
var errLoginInAddress = errors.New(setting.LoginInAddress)

// ParseTargets parses a list of addresses.
func ParseTargets(text string) ([]string, error) {
	if setting.HoldsLogin(text) {
		return nil, errLoginInAddress
	}
	return ListOf(math.MaxInt, parseTarget)(text)
}

func parseTarget(addr string) (string, error) {
	if _, place, named := strings.Cut(addr, "="); named {
		return "", fmt.Errorf("leave out the node's ID, as in %s", place)
	}
	return addr, admin.CheckAddr(addr)
}
