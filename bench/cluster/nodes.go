package cluster

import (
	"context"

	"github.com/paxbench/paxbench/internal/ops/admin"
	"github.com/paxbench/paxbench/internal/ops/nodeconfig"
	"github.com/paxbench/paxbench/wire"
)

type (
	// Settings are the engine settings that all nodes of a cluster share. A zero number means the engine's default.
	Settings = nodeconfig.Settings
	// NodeConfig is the configuration of one node. It corresponds to the flags of `paxbench serve`.
	NodeConfig = nodeconfig.NodeConfig
	// Ready is the JSON line that a node prints on standard output once it is listening.
	Ready = admin.Ready
	// Nodes queries the nodes of a cluster, which may have been created by Start or may run elsewhere.
	Nodes = admin.Nodes
	// Found is the result of Find.
	Found = admin.Found
	// Replica is a member that Find discovered.
	Replica = admin.Replica
	// UnreachableError reports that no node answered.
	UnreachableError = admin.UnreachableError
)

// LeaseDefault is the lease duration used when lease reads are requested without one.
const LeaseDefault = nodeconfig.LeaseDefault

// Protocols and Backoffs list the valid values of Settings.Mode and Settings.Backoff.
var Protocols, Backoffs = nodeconfig.Protocols, nodeconfig.Backoffs

// These functions validate the string fields of Settings. Each returns its input unchanged.
var (
	ParseLearn     = nodeconfig.ParseLearn
	ParseQuorums   = nodeconfig.ParseQuorums
	ParseAuxiliary = nodeconfig.ParseAuxiliary
	ParseFsync     = nodeconfig.ParseFsync
)

// ErrApart reports that the replicas did not converge in time.
var ErrApart = admin.ErrApart

// DefaultSettings returns the settings that the benchmark uses by default.
func DefaultSettings() Settings { return nodeconfig.DefaultSettings() }

// Find discovers a cluster's members by asking the nodes at addrs.
func Find(ctx context.Context, id wire.ClusterID, addrs []string) (*Found, error) {
	return Nodes{Cluster: id, Addrs: addrs}.Find(ctx)
}

// ParsePeers parses a list of the form 1=host:port,2=host:port.
func ParsePeers(text string) (map[wire.NodeID]string, error) { return admin.ParsePeers(text) }

// FormatPeers formats peers in the syntax that ParsePeers accepts, ordered by node ID.
func FormatPeers(peers map[wire.NodeID]string) string { return admin.FormatPeers(peers) }

// CheckAddr returns an error unless text is host:port with a numeric port. It does not resolve the host.
func CheckAddr(text string) error { return admin.CheckAddr(text) }

// Why explains in a few words why a node did not answer.
func Why(err error) string { return admin.Why(err) }

// EachOf calls fn for 0 to n-1, with at most atOnce calls at a time.
func EachOf(ctx context.Context, n, atOnce int, fn func(ctx context.Context, at int) error) error {
	return admin.EachOf(ctx, n, atOnce, fn)
}
